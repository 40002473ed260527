"""The package inside a user's project, and the names of earlier releases (setup.py)."""

import os
import re
import shutil
import subprocess
import sys
import sysconfig
import zipfile
from pathlib import Path

import pytest
from support.layout import LAYERS, PACKAGES, ROOT

from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.harness.deadlines import scaled

pytestmark = pytest.mark.slow

EXAMPLE = re.search(r"```python\n(.*?)```", (ROOT / "README.md").read_text(), re.DOTALL)[1]
SHAPES = ("{}.py", "{}/__init__.py", "{}/own/mine.py")
OWN_FILES = [SHAPES[place % 3].format(name) for place, name in enumerate(LAYERS)]
OUTSIDE_PACKAGES = re.compile(r"[^/]+\.(dist-info/|data/data/\w+\.pyc$)")
OLD_IS_NEW = """
from protocols.itch50_messages import AddOrder
import cluster.client, replicated_exchange.protocols.itch50_messages as new
from replicated_exchange.cluster import client
assert AddOrder is new.AddOrder and cluster.client is client
assert new.__spec__.name == new.__name__ == "replicated_exchange.protocols.itch50_messages"
"""


def run(folder, *words, **variables):
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    done = subprocess.run(
        words,
        cwd=folder,
        env=environment | variables,
        capture_output=True,
        text=True,
        timeout=scaled(300),
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def with_own_modules(folder, files):
    """Write them, and return code that fails unless each name leads to the user's file."""
    for file in files:
        (folder / file).parent.mkdir(parents=True, exist_ok=True)
        (folder / file).write_text("IS_MINE = True\n")
    names = [re.sub(r"(/__init__)?\.py", "", file).replace("/", ".") for file in files]
    return "".join(f"from {name} import IS_MINE\n" for name in names)


def copy_of_the_source(folder, has_links):
    """Without links, git writes a text file with the target in the place of each."""
    built = shutil.ignore_patterns("__pycache__", "*.so")
    for name in PACKAGES:
        shutil.copytree(ROOT / name, folder / name, symlinks=True, ignore=built)
    for name in ("pyproject.toml", "setup.py", "README.md"):
        shutil.copy(ROOT / name, folder)
    for name in () if has_links else LAYERS:
        (link := folder / "replicated_exchange" / name).unlink()
        link.write_text(f"../{name}")
    return folder


def installed(folder, way):
    """Return the programs of a new environment. It borrows the dependencies, and has no core."""
    source = copy_of_the_source(folder / "source", has_links=way == "git")
    pip, what = (sys.executable, "-m", "pip"), ["--editable", source]
    if way == "wheel":
        with_own_modules(
            source / "build" / f"lib.{sysconfig.get_platform()}-{sys.implementation.cache_tag}",
            ["oms/of_an_earlier_build.py"],
        )
        run(folder, *pip, "wheel", "--no-deps", source, CC="false")
        what = [*folder.glob("*.whl")]
        with zipfile.ZipFile(*what) as wheel:
            names = [name for name in wheel.namelist() if not OUTSIDE_PACKAGES.match(name)]
        assert {Path(name).parts[0] for name in names} == {
            "replicated_exchange",
            "replicated_exchange.pth",
        }
        assert "replicated_exchange/py.typed" in names
    elif way == "git":
        for words in (["init"], ["add", "."], ["commit", "-m", "all"]):
            run(source, "git", "-c", "user.name=test", "-c", "user.email=test@localhost", *words)
        what = [f"git+{source.as_uri()}"]
    run(folder, sys.executable, "-m", "venv", "--without-pip", "venv")
    programs = folder / "venv" / "bin"
    run(
        folder,
        *pip,
        "--python",
        programs / "python",
        "install",
        "--no-deps",
        "--no-compile",
        *what,
        CC="false",
    )
    (packages,) = folder.glob("venv/lib/*/site-packages")
    (packages / "dependencies.pth").write_text(sysconfig.get_path("purelib"))
    return programs


@pytest.mark.processes
@pytest.mark.parametrize(
    "way", ["wheel", *(pytest.param(way, marks=pytest.mark.long) for way in ("git", "editable"))]
)
def test_a_project_keeps_its_modules_under_all_ten_names(tmp_path, way):
    programs, project = installed(tmp_path, way), tmp_path / "project"
    python, exchange = programs / "python", programs / "exchange"
    assert str(tmp_path) in run(tmp_path, python, "-c", f"{OLD_IS_NEW}print(new.__file__)")
    own = with_own_modules(project, OWN_FILES)
    run(project, python, "-c", EXAMPLE + own)
    (project / "test_bot.py").write_text(
        f"{own}def test_order(exchange):\n"
        "    assert exchange.trader('ACC1').buy('AAPL', 1, '99.00').is_open\n"
    )
    run(project, python, "-m", "pytest", "-Werror::pytest.PytestWarning", "test_bot.py")
    (project / "quoter.py").write_text((ROOT / "examples/backtest_quoter.py").read_text() + own)
    run(project, exchange, "backtest", "quoter.py", "--minutes", "0.1")
    run(project, exchange, "init", ".", "--base-port", str(free_base_port()))
    try:
        run(project, exchange, "up", "--detach", "--timeout", "200", PYTHONPATH=str(project))
        run(project, exchange, "market", "halt", "AAPL")
    finally:
        run(project, exchange, "down")


def test_old_names_work_after_an_installation_into_a_folder(tmp_path):
    source, libs = copy_of_the_source(tmp_path / "source", has_links=False), tmp_path / "libs"
    install = "install", "--no-deps", "--no-compile", "--target", libs, source
    run(tmp_path, sys.executable, "-m", "pip", *install, CC="false")
    path = os.pathsep.join([str(libs), str(tmp_path / "later"), sysconfig.get_path("purelib")])

    def python(*words):
        """With -S, the installation of these tests does not serve the names."""
        return run(tmp_path, sys.executable, "-S", *words, PYTHONPATH=path)

    assert str(libs) in python("-c", f"{OLD_IS_NEW}print(new.__file__)")
    for name in ("cluster", "exchange", "harness", "marketdata", "matching", "oms", "protocols"):
        python("-c", f"import {name}, replicated_exchange as new; assert {name} is new.{name}")
    assert "version" in python("-m", "exchange", "--version")

    own = with_own_modules(libs, ["exchange.py", "harness/own/mine.py"])
    own += with_own_modules(tmp_path / "later", ["oms.py", "matching/own/mine.py"])
    python("-c", own + OLD_IS_NEW)
    python("-c", OLD_IS_NEW + own)


@pytest.mark.parametrize("shape", SHAPES)
def test_an_old_name_yields_to_the_user_and_the_others_stay(tmp_path, shape):
    own = with_own_modules(tmp_path, [shape.format("oms")])
    run(tmp_path, sys.executable, "-c", OLD_IS_NEW + own)


def test_old_names_work_in_the_checkout_and_beside_a_folder_of_data(tmp_path):
    run(ROOT, sys.executable, "-c", OLD_IS_NEW)
    with_own_modules(tmp_path, ["exchange/exchange.toml", "cluster/data/notes.txt"])
    run(tmp_path, sys.executable, "-c", OLD_IS_NEW)
    assert "version" in run(tmp_path, sys.executable, "-m", "exchange", "--version")


def test_the_start_of_python_imports_nothing_of_the_package(tmp_path):
    program = "import sys; print(*sys.modules, *(type(each).__name__ for each in sys.meta_path))"
    names = run(tmp_path, sys.executable, "-c", program).split()
    assert names.count("OldNames") == 1
    assert not {*names} & {*PACKAGES}
