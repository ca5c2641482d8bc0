"""A shell that keeps its variables, functions and jobs between commands, like the terminal of a guide's reader."""

import os
from collections.abc import Mapping

from processes import Processes

END = "--- end of commands ---\n"


class Terminal:
    def __init__(self, processes: Processes, env: Mapping[str, str]) -> None:
        script = processes.directory / "terminal"
        os.mkfifo(script)
        self.process = processes.start("terminal", "bash", script, env=env)
        self._script = script.open("w")

    def run(self, commands: str) -> str:
        """Returns what the commands and the jobs have printed in the meantime."""
        start = len(self.process.stdout.read_text())
        print(f"{commands}\necho {END}", file=self._script, flush=True)
        self.process.wait_for(commands, lambda: END in self.process.stdout.read_text()[start:])
        return self.process.stdout.read_text()[start:].partition(END)[0]

    def close(self) -> None:
        self.process.kill()
        self._script.close()
