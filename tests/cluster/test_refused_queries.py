"""The sentences with which the nodes of all releases refuse a query become classes."""

import pytest

from replicated_exchange.cluster.errors import NoHash, NoRoom, NotLeading, refused_query


@pytest.mark.parametrize(
    ("sentence", "error_class"),
    [
        ("node 2 is not the leader: try again", NotLeading),
        ("node 4 is not the leader; node 1 is", NotLeading),
        ("no state hash at this mark: it was passed over. Set a new mark", NoHash),
        ("[Errno 28] No space left on device", NoRoom),
        ("node 9 is no member", ValueError),
    ],
)
def test_a_refusal_keeps_its_sentence_and_gets_the_class_of_its_cause(sentence, error_class):
    error = refused_query(sentence)
    assert (type(error), str(error)) == (error_class, sentence)
