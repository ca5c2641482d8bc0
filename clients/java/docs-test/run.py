#!/usr/bin/env python3
"""Installs the libraries from a git clone, and runs the code blocks of the pages on Java and Spring on a real server.

TENURE_BIN names the server. A comment after `System.out.println` or `curl` is the output that the line must print.
"""

import os
import re
import shutil
import subprocess
import tempfile
from collections import defaultdict
from pathlib import Path
from string import Template

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
PAGES = ["docs/libraries/java.md", "docs/libraries/spring.md"]
# Its blocks are alternatives, and need configuration sets that this application does not have.
SKIPPED_SECTION = "Configuration\n"
SOURCES = ["LICENSE", "clients/java", "crates/tenure-proto/proto"]
ENDPOINT = "127.0.0.1:2379"
# The oldest and the newest that the starter supports.
BOOT_VERSIONS = ["3.2.12", "4.2.1"]
# These JVMs run too briefly to gain from the optimizing compiler.
JVM_FLAGS = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]


def run(*command: str | Path) -> str:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=1200)
    assert done.returncode == 0, f"{command} has exited with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout


def read_blocks() -> dict[str, str]:
    """Joins the code blocks of each kind, in their order."""
    blocks: dict[str, str] = defaultdict(str)
    for page in PAGES:
        sections = (ROOT / page).read_text(encoding="utf-8").split("\n## ")
        text = "\n".join(section for section in sections if not section.startswith(SKIPPED_SECTION))
        for kind, code in re.findall(r"^ *```(.*)\n((?s:.*?))^ *```", text, re.MULTILINE):
            if kind == "java":
                kind = "beans" if code.startswith("@") else "statements"
            elif kind == "sh":
                kind = "requests" if code.startswith("curl") else "install"
            blocks[kind] += code
    assert set(blocks) == {"install", "xml", "statements", "beans", "properties", "requests"}, f"unexpected kinds of blocks: {set(blocks)}"
    return blocks


def commit_current_files(origin: Path) -> None:
    for name in run("git", "-C", ROOT, "ls-files", "-z", "--cached", "--others", "--exclude-standard", *SOURCES).split("\0"):
        if (ROOT / name).is_file():
            (origin / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, origin / name)
    git = ["git", "-C", str(origin), "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
    run(*git, "init")
    run(*git, "add", ".")
    run(*git, "commit", "--message", "Add the current files")


def link_entries(source: Path, target: Path, omitted: str) -> Path:
    target.mkdir(parents=True)
    for entry in source.absolute().glob("*"):
        if entry.name != omitted:
            (target / entry.name).symlink_to(entry)
    return target


def hide_protoc(scratch: Path) -> None:
    folders = [Path(folder) for folder in os.get_exec_path()]
    os.environ["PATH"] = os.pathsep.join(
        str(link_entries(folder, scratch / str(i), "protoc") if (folder / "protoc").exists() else folder)
        for i, folder in enumerate(folders)
    )


def use_maven_repository(repository: Path) -> None:
    """It shares any earlier downloads, but not io.tenure. So the examples can use only what the clone installs."""
    downloads = Path.home() / ".m2/repository"
    link_entries(downloads, repository, "io")
    link_entries(downloads / "io", repository / "io", "tenure")
    os.environ["MAVEN_OPTS"] = " ".join([os.environ.get("MAVEN_OPTS", ""), *JVM_FLAGS, f"-Dmaven.repo.local={repository}"])


def fill_template(name: str, code: str, **values: str) -> None:
    Path(name).write_text(Template((HERE / f"{name}.in").read_text()).substitute(values, code=code))


def run_java(name: str, code: str, release: str, jars: str) -> list[str]:
    fill_template(f"{name}.java", code)
    run("javac", *(f"-J{flag}" for flag in JVM_FLAGS), "--release", release, "-parameters", "-cp", jars, "-d", "classes", f"{name}.java")
    return run(ROOT / "scripts/isolated.sh", "java", *JVM_FLAGS, "-cp", f"classes:{jars}", f"example.{name}").splitlines()


def check_client(statements: str, jars: str) -> None:
    [client] = [jar for jar in jars.split(":") if Path(jar).name.startswith("tenure-client-")]
    assert f'"{ENDPOINT}"' in statements
    output = run_java("Plain", statements.replace(f'"{ENDPOINT}"', "server.endpoint()"), "8", client)
    expected = re.findall(r"System\.out\.println.* // (.*)", statements)
    assert output == expected, f"the examples print {output} instead of {expected}"


def check_starter(blocks: dict[str, str], jars: str) -> None:
    assert ENDPOINT in blocks["properties"]
    Path("application.properties").write_text(blocks["properties"].replace(ENDPOINT, "${test.endpoint}"))
    Path("requests.sh").write_text(blocks["requests"].replace(":8080/", ":$PORT/"))
    log = run_java("Boot", blocks["beans"], "17", jars)
    output = Path("responses").read_text().splitlines()
    expected = re.findall(r"curl .* # (.*)", blocks["requests"])
    assert output == expected, "\n".join([*log, f"curl prints {output} instead of {expected}"])


def main() -> None:
    blocks = read_blocks()
    os.environ["TENURE_BIN"] = str(Path(os.environ.get("TENURE_BIN", ROOT / "target/debug/tenure")).resolve(strict=True))
    # The first would override the properties. In a git hook, the others would select the real repository.
    for name in ["TENURE_ENDPOINTS", "GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"]:
        os.environ.pop(name, None)
    with tempfile.TemporaryDirectory() as folder:
        scratch = Path(folder)
        os.chdir(scratch)
        commit_current_files(scratch / "origin")
        hide_protoc(scratch / "path")
        use_maven_repository(scratch / "repository")
        os.environ["URL"] = (scratch / "origin").as_uri()
        run("sh", "-ec", blocks["install"])

        for boot in BOOT_VERSIONS:
            fill_template("pom.xml", blocks["xml"], boot=boot)
            run("mvn", "--batch-mode", "--quiet", "dependency:build-classpath", "-Dmdep.outputFile=classpath")
            jars = Path("classpath").read_text()
            assert str(scratch / "repository/io/tenure") in jars, f"Maven has used another repository: {jars}"
            check_starter(blocks, jars)
        check_client(blocks["statements"], jars)
    print(f"the examples of {', '.join(PAGES)} work")


if __name__ == "__main__":
    main()
