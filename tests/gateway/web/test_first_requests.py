"""Definitions and page files are built at their first request, once in a process."""

import gzip
import json
from unittest.mock import Mock, patch

from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from replicated_exchange.gateway.http import openapi
from replicated_exchange.gateway.http.endpoint import Access, Route, json_response
from replicated_exchange.gateway.http.site import Site


async def test_gateways_with_the_same_routes_share_a_definition(tmp_path):
    def definition(answer):
        route = Route("GET", "/v1/clock", Mock(), "Show the time", Access.PUBLIC, answer=answer)
        return openapi.definition("v1", str(tmp_path), [route])

    async def answer_in(route):
        document = json.loads(json_response(await route.handler(None)).body)
        content = document["paths"]["/v1/clock"]["get"]["responses"]["200"]["content"]
        return content["application/json"]["schema"]["type"]

    with patch.object(openapi, "openapi", wraps=openapi.openapi) as build:
        routes = [definition(int), definition(int), definition(str)]
        assert build.call_count == 0
        assert [await answer_in(each) for each in routes] == ["integer", "integer", "string"]
        assert build.call_count == 2


async def test_a_file_is_compressed_once_as_it_was_at_the_start(tmp_path):
    for name in ("wanted.js", "other.js"):
        (tmp_path / name).write_text("this release")
    with patch.object(gzip, "compress", wraps=gzip.compress) as compress:
        sites = [Site({"/": tmp_path}) for _ in range(2)]
        assert compress.call_count == 0
        (tmp_path / "wanted.js").write_text("the next release")
        for site in sites:
            site.register(application := web.Application())
            async with TestClient(TestServer(application)) as client:
                assert await (await client.get("/wanted.js")).text() == "this release"
        assert compress.call_count == 1
