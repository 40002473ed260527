"""The secret of the KYC webhook may be a link that changes, as in a volume of Kubernetes."""

from replicated_exchange.exchange.config.file import resolved


def test_the_configured_path_follows_the_link_to_its_new_target(tmp_path):
    link = tmp_path / "kyc.secret"
    for name in ("old", "new"):
        (tmp_path / name).write_text(name)
    link.symlink_to("old")
    config = resolved({"kyc": {"webhook_secret_file": link.name}}, tmp_path)
    link.unlink()
    link.symlink_to("new")
    assert config.kyc.webhook_secret_file.read_text() == "new"
