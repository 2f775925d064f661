"""Finds the jars of a system that Maven's central repository has, and runs Java with them."""

import os
import subprocess
from collections.abc import Sequence
from pathlib import Path
from xml.sax.saxutils import escape

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "zkd-tests" / "applications"
JAVA_SOURCES = Path(__file__).resolve().parent / "java"
# Debian's Java 17. Hadoop's libraries, which several of these systems use, fail on Java 24 and later.
JDK = Path("/usr/lib/jvm/default-java/bin")
# What Spark and Flink need from Java 17.
OPENED = tuple(f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in (
    "java.lang", "java.lang.invoke", "java.lang.reflect", "java.io", "java.math", "java.net", "java.nio", "java.security",
    "java.text", "java.time", "java.util", "java.util.concurrent", "java.util.concurrent.atomic", "java.util.concurrent.locks",
    "jdk.internal.ref", "sun.nio.ch", "sun.nio.cs", "sun.security.action", "sun.util.calendar"))
# Each system brings one of these two libraries, and otherwise logs little or nothing.
LOGGING = (f"-Dlog4j.configuration=file:{JAVA_SOURCES}/log4j.properties", "-Dorg.apache.logging.log4j.level=INFO")
PLUGIN = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1"


def class_path(name: str, artifacts: Sequence[str], managed: Sequence[str] = (), without: Sequence[str] = ()) -> str:
    """Returns the class path of these artifacts (GROUP:ARTIFACT:VERSION, or with :CLASSIFIER) and all that they need.

    `managed` are bills of materials (BOMs), `without` are GROUP:ARTIFACT that no artifact shall bring. Downloads only what
    is missing.
    """
    directory = CACHE / name
    pom, answer = directory / "pom.xml", directory / "class-path"
    text = _pom(artifacts, managed, without)
    if pom.exists() and answer.exists() and pom.read_text() == text:
        found = answer.read_text()
        if all(Path(jar).exists() for jar in found.split(":")):
            return found
    directory.mkdir(parents=True, exist_ok=True)
    pom.write_text(text)
    answer.unlink(missing_ok=True)
    subprocess.run(["mvn", "--quiet", "--batch-mode", "--file", pom, f"{PLUGIN}:build-classpath", f"-Dmdep.outputFile={answer}",
                    "-Dmdep.includeScope=runtime", "-Dstyle.color=never"], stdin=subprocess.DEVNULL, check=True)
    return answer.read_text()


def compiled(name: str, jars: str, source: str) -> str:
    """Compiles one of our sources in java/, unless that is done; returns a class path with its classes and then these jars."""
    classes, compiled_from = CACHE / name / "classes", CACHE / name / "compiled-from"
    text = f"{JDK.resolve()}:{jars}" + (JAVA_SOURCES / source).read_text()
    if not compiled_from.exists() or compiled_from.read_text() != text:
        subprocess.run([JDK / "javac", "-cp", jars, "-d", classes, JAVA_SOURCES / source], check=True)
        compiled_from.write_text(text)
    return f"{classes}:{jars}"


def java(classes: str, heap: str, *arguments: str | Path) -> list[str | Path]:
    """The command that runs a main class."""
    return [JDK / "java", *LOGGING, f"-Xmx{heap}", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", classes, *arguments]


def _pom(artifacts: Sequence[str], managed: Sequence[str], without: Sequence[str]) -> str:
    exclusions = "".join(f"<exclusion>{_tags(one)}</exclusion>" for one in without)
    dependencies = "".join(f"<dependency>{_tags(one)}<exclusions>{exclusions}</exclusions></dependency>\n" for one in artifacts)
    boms = "".join(f"<dependency>{_tags(one)}<type>pom</type><scope>import</scope></dependency>\n" for one in managed)
    return f"""<project xmlns="http://maven.apache.org/POM/4.0.0">
<modelVersion>4.0.0</modelVersion>
<groupId>zkd.tests</groupId><artifactId>application</artifactId><version>1</version><packaging>pom</packaging>
<dependencyManagement><dependencies>
{boms}</dependencies></dependencyManagement>
<dependencies>
{dependencies}</dependencies>
</project>
"""


def _tags(coordinates: str) -> str:
    names = ("groupId", "artifactId", "version", "classifier")
    return "".join(f"<{name}>{escape(value)}</{name}>" for name, value in zip(names, coordinates.split(":")))
