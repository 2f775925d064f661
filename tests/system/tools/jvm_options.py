"""Does zkServer.sh take the same settings from variables and option files as a real JVM, or else refuse to start?

    tests/system/run tools/jvm_options.py --zkd target/release/zkd
"""
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from support.program import argument_parser
from support.servers import QUICK_START

PROPERTY = "zookeeper.superUser"
# A variable, its value, and the text of the file `options`. -Dp stands for the property.
UNDERSTOOD = (
    ("JAVA_TOOL_OPTIONS", '"-Dp=a b"', ""),
    ("JAVA_TOOL_OPTIONS", "-Dp=a'\"'b\\c#d\r", ""),
    ("JDK_JAVA_OPTIONS", "-Dp=old '@options'", "-Dp=new"),
    ("_JAVA_OPTIONS", "-XX:VMOptionsFile=options", "-Dp='a #b'\n"),
    ("JVMFLAGS", '-Dp="a"', ""),
    ("JVMFLAGS", "@options", "-Dp=a # it's not -Dp=b\r\n#-Dp=c\r\n"),
    ("JVMFLAGS", "@options -Xss1m", '-Dp="a # b"c\\d'),
    ("JVMFLAGS", "-Dp=a @options", "-XX:+UseSerialGC\n"),
)
REFUSED = (
    ("JAVA_TOOL_OPTIONS", "-Dp='a", ""),
    ("JVMFLAGS", '"-Dp=a"', ""),
    ("JVMFLAGS", "@missing", ""),
    ("JVMFLAGS", "@options", '-Dp="a\\\n  b"'),
    ("JVMFLAGS", "@options", "-Dp=a#b"),
)


def run(command: list[str], directory: str, form: tuple[str, str, str]) -> subprocess.CompletedProcess[str]:
    name, value, text = (part.replace("-Dp=", "-D%s=" % PROPERTY) for part in form)
    Path(directory, "options").write_bytes(text.encode())
    return subprocess.run(command, env=os.environ | {name: value}, cwd=directory, capture_output=True, text=True, check=False)


def main() -> int:
    zkd = os.path.abspath(argument_parser(__doc__).parse_args().zkd)
    java = ["bash", "-c", "java %s $JVMFLAGS -XshowSettings:properties -version" % " ".join(QUICK_START)]
    script = [zkd, "server", "--config", ".", "print-cmd"]
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory:
        Path(directory, "zoo.cfg").write_text("dataDir=%s\n" % directory)
        for form in UNDERSTOOD:
            [expected] = re.findall(r"(?m)^ +%s = (.*)" % PROPERTY, run(java, directory, form).stderr)
            printed = run(script, directory, form).stdout
            found = re.findall(r'"%s=(.*?)" (?:"--set"|>)' % PROPERTY, printed)
            assert found[-1:] == [expected], "%s: Java has %r, and zkd prints %s" % (form, expected, printed)
        for form in REFUSED:
            ended = run(script, directory, form)
            assert ended.returncode != 0 and "not started" in ended.stderr, "%s: %s" % (form, ended)
    print("zkd reads %d forms of options as Java does, and refuses %d others" % (len(UNDERSTOOD), len(REFUSED)))
    return 0


if __name__ == "__main__":
    sys.exit(main())
