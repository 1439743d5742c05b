"""Reads the `sh` blocks of the guide, and runs each on the nodes that its first line names."""
import re
import textwrap
from dataclasses import dataclass

from expect import Failure, expect
from nodes import Node
from programs import REPOSITORY

PAGE = REPOSITORY / "docs/etcd/live-migration.md"
INSTALLATIONS = ["kubeadm", "systemd"]

HEADING_OR_BLOCK = re.compile(
    r"^#+ (?P<heading>[^\n]+)$|^(?P<indent> *)```(?P<language>\w*)\n(?P<code>.*?)^(?P=indent)```$",
    re.MULTILINE | re.DOTALL,
)
FIRST_LINE = re.compile(
    r"# On (?P<where>the first node|every node|every node with an API server)(, one at a time)?"
    r"( \((?P<installation>kubeadm|systemd)\))?\n"
)


@dataclass
class Block:
    heading: str
    line: int
    where: str
    installation: str | None
    code: str
    has_run: bool = False


def read_blocks() -> list[Block]:
    text = PAGE.read_text()
    blocks = []
    heading = ""
    for match in HEADING_OR_BLOCK.finditer(text):
        heading = match["heading"] or heading
        if match["heading"] or match["language"] == "text":
            continue
        line = text.count("\n", 0, match.start()) + 1
        code = textwrap.dedent(match["code"])
        first_line = FIRST_LINE.match(code)
        if match["language"] != "sh" or first_line is None:
            raise Failure(f"{PAGE}:{line}: expected a `text` block, or an `sh` block that starts with where to run it")
        blocks.append(Block(heading, line, first_line["where"], first_line["installation"], code))
    return blocks


class Guide:
    """The guide's commands for one kind of installation."""

    def __init__(self, installation: str, nodes: list[Node], api_nodes: list[Node]) -> None:
        self.blocks = [block for block in read_blocks() if block.installation in (None, installation)]
        self.nodes = {"the first node": nodes[:1], "every node": nodes, "every node with an API server": api_nodes}

    def follow(self, *headings: str) -> str:
        """Runs the blocks under these headings, unchanged and in order. Returns their output."""
        outputs = []
        for heading in headings:
            print(f"--- {heading}")
            blocks = [block for block in self.blocks if block.heading == heading]
            expect(bool(blocks), f'the guide has no commands under the heading "{heading}"')
            for block in blocks:
                for node in self.nodes[block.where]:
                    output = node.shell.run(block.code, f"the block at {PAGE.name}:{block.line}")
                    print(textwrap.indent(output, f"{node.name}| ", lambda _: True), end="")
                    outputs.append(output)
                block.has_run = True
        return "".join(outputs)

    def expect_all_blocks_have_run(self) -> None:
        lines = [block.line for block in self.blocks if not block.has_run]
        expect(not lines, f"the test did not run the blocks at these lines of {PAGE.name}: {lines}")
