"""Runs compiled tests side by side, each in a network namespace of its own. Called by tests/run.

Tests with real processes mostly wait, so more of them run at once than there are cores, but the
next one starts only while the machine has time to spare. Those of tests/alone.txt judge time and
run first, one at a time, and those of tests/in-pairs.txt two at a time. The others share one queue,
which begins with those of tests/slow.txt.

A machine that stands still for 200 ms costs a call its sound, whatever the product does. So a test
of tests/timing-sensitive.txt that fails is run once more, alone. If it passes then, its first output
is kept and the run names it as unsteady. Other tests never get a second try, and neither does any
test of the short run. STRICT=1 gives none at all.

cargo-nextest does much the same, but Debian 12 does not have it, and compiling it takes longer
than all the tests.
"""

import argparse
import json
import os
import signal
import subprocess
import sys
import time
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# Test programs by stage. Any program that is not named here belongs to "unit". The tests of
# tests/long.txt belong to "heavy", those with CONFORMANCE in their names to "conformance", and other
# ignored ones, which need a peer or root, to "integration".
STAGES = {
    "sim": ["sim", "linear", "mutants"],
    "promises": ["promises"],
    "smoke": ["smoke"],
    "integration": ["nodes", "shell"],
    "e2e": ["e2e", "hosts"],
    "heavy": ["control_chaos"],
    "previous": ["previous"],
}
# The stages of the short run. Their tests pass on a busy machine.
SHORT = {"unit", "sim", "promises", "smoke"}
# The stages whose tests bind no fixed address.
SHARE_A_NETWORK = {"unit", "sim"}
# Each test of these starts processes or computes for long, and gets a process of its own.
SPLIT = set().union(*STAGES.values())
# Programs whose tests of one stage take too long for one job, and the number of their jobs.
SHARDS = {"desk lib": 5, "pop_core lib": 4}
# Tests in a module of this name read files from outside the repository.
CONFORMANCE = "conformance::"
LISTS = ["alone.txt", "long.txt", "timing-sensitive.txt", "slow.txt", "in-pairs.txt"]
# These wait only for conditions, so at low priority they use the time that the tests of alone.txt leave.
BESIDE_ALONE = ("desk lib integration", "promises scripts::desks_postgres", "e2e alerts::")
# Where the kernel schedules by session, only the session's own priority counts against other sessions.
AT_LOW_PRIORITY = ["nice", "-n10", "sh", "-c", '(echo 10 >/proc/self/autogroup) 2>/dev/null; exec "$@"', "sh"]
# More failures than these in one run are not the machine's doing.
SECOND_TRIES = 0 if os.environ.get("STRICT") else 3
CORES = len(os.sched_getaffinity(0))
# No further test starts while more of the machine than this is busy.
BUSY_MAX = 0.6
LOOK_SECONDS = 0.5
IN_NAMESPACE = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
# Without root. The test keeps its user, and none of the new namespace's capabilities.
IN_USER_NAMESPACE = [
    *["unshare", "--map-current-user", "--keep-caps", *IN_NAMESPACE[1:]],
    *["setpriv", "--inh-caps=-all", "--ambient-caps=-all"],
]
# What `cargo test` would set.
CARGO_ENV = {"CARGO": "cargo", **tomllib.loads((ROOT / ".cargo/config.toml").read_text())["env"]}


class Job:
    """One test, or all the tests of a quick program."""

    def __init__(self, name, stage, command, directory):
        self.name, self.stage, self.command, self.directory = name, stage, command, directory

    def start(self, prefix, logs):
        self.log = logs / (self.name.replace(" ", "-").replace("::", "-") + ".log")
        self.began = time.monotonic()
        # A user namespace knows no other users, whom unit tests name in ACLs.
        if prefix == IN_USER_NAMESPACE and self.stage in SHARE_A_NETWORK:
            prefix = []
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                prefix + self.command,
                cwd=self.directory,
                env={**CARGO_ENV, **os.environ, "CARGO_MANIFEST_DIR": str(self.directory)},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def kill(self):
        """Ends the test and whatever it has started."""
        try:
            os.killpg(self.process.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass

    def describe_failure(self):
        """Returns the start of the panic's message, or else the end of the output, in one line."""
        lines = self.log.read_text(errors="replace").splitlines()
        start = next((at for at, line in enumerate(lines) if "panicked at" in line), max(len(lines) - 4, 0))
        return " ".join(" ".join(lines[start : start + 4]).split())[:600]

    def poll(self, limit, progress):
        """Returns how many tests passed and failed, or None while they run."""
        seconds = time.monotonic() - self.began
        if seconds > limit:
            self.kill()
        pid, status, usage = os.wait4(self.process.pid, os.WNOHANG)
        if pid == 0:
            return None
        self.kill()
        self.process.returncode = os.waitstatus_to_exitcode(status)
        lines = self.log.read_text(errors="replace").splitlines()
        results = [line.split() for line in lines if line.startswith("test result:")]
        passed, failed = (int(results[-1][3]), int(results[-1][5])) if results else (0, 0)
        if status != 0 or passed == 0:
            failed = max(failed, 1)
        verdict = "ok" if not failed else "TOO SLOW" if seconds > limit else "FAILED"
        cpu = usage.ru_utime + usage.ru_stime
        print(f"{progress} {verdict:8} {seconds:5.1f} s, CPU {cpu:5.1f} s  {self.name}", flush=True)
        if failed:
            told = [line for line in lines if not line.endswith("... ok")]
            if len(told) > 80:
                told[30:-50] = ["…"]
            print(*(f"    {line}" for line in told), f"    all of it: {self.log}", sep="\n")
        return passed, failed


def list_tests(program, *options):
    lines = subprocess.check_output([program, "--list", *options], text=True).splitlines()
    return [line.removesuffix(": test") for line in lines if line.endswith(": test")]


def find_jobs(messages):
    """Yields the jobs of every test program that cargo's messages name."""
    built = map(json.loads, messages.read_text().splitlines())
    programs = {m["executable"]: m for m in built if m.get("executable") and m["profile"]["test"]}
    sources = {message["target"]["src_path"] for message in programs.values()}
    if len(sources) < len(programs):
        sys.exit("tests were compiled twice: the two builds in tests/run do not share their crates")
    for program, message in programs.items():
        name = message["target"]["name"]
        command = [program, "--include-ignored", "--exact"]
        directory = Path(message["manifest_path"]).parent
        is_split, ignored = name in SPLIT, set(list_tests(program, "--ignored"))
        own_stage = next((stage for stage, names in STAGES.items() if name in names), "unit")
        name = name if is_split else f"{name} {message['target']['kind'][0]}"
        by_stage = {}
        for test in list_tests(program):
            if CONFORMANCE in test:
                stage = "conformance"
            elif f"{name} {test}".startswith(HEAVY):
                stage = "heavy"
            else:
                stage = "integration" if test in ignored and own_stage in SHORT else own_stage
            if is_split or stage == "heavy" or f"{name} {test}".startswith(ALONE):
                yield Job(f"{name} {test}", stage, [*command, test, "--nocapture"], directory)
            else:
                by_stage.setdefault(stage, []).append(test)
        for stage, tests in by_stage.items():
            count = min(SHARDS.get(name, 1), len(tests))
            for shard in range(count):
                words = [name] + [stage] * (stage != own_stage) + [str(shard + 1)] * (count > 1)
                yield Job(" ".join(words), stage, command + tests[shard::count], directory)


def read_list(file):
    """Returns how the names of a list's tests begin."""
    lines = (ROOT / "tests" / file).read_text().splitlines()
    return tuple(line for line in lines if line and not line.startswith("#"))


ALONE, HEAVY, TIMING_SENSITIVE, SLOW, IN_PAIRS = map(read_list, LISTS)


def check_lists(jobs):
    """A line that names nothing is an error: its test was renamed."""
    programs = {job.name.split()[0] for job in jobs}
    is_all_built = programs >= SPLIT
    for file in LISTS:
        for start in read_list(file):
            if (is_all_built or start.split()[0] in programs) and not any(job.name.startswith(start) for job in jobs):
                sys.exit(f"tests/{file}: no test begins with '{start}'")


def find_prefix():
    """Returns the command that gives a test its own network, or none."""
    for prefix in IN_NAMESPACE, IN_USER_NAMESPACE:
        if subprocess.run(prefix + ["true"], capture_output=True).returncode == 0:
            return prefix
    print("This system refuses network namespaces, so tests with real processes run one at a time.")
    return []


def cpu_ticks():
    """Returns the spare ticks (nice, idle, waiting for a disk) and all ticks of the machine."""
    ticks = [int(word) for word in Path("/proc/stat").read_text().split()[1:9]]
    return (ticks[1] if os.nice(0) <= 0 else 0) + ticks[3] + ticks[4], sum(ticks)


def run(jobs, at_once, prefix, options, results, background=()):
    """Adds the results by name. Meanwhile it runs `background` jobs one at a time, and may leave some."""
    waiting, running = list(jobs), []
    deferred, beside = list(background), []
    looked, ticks = time.monotonic(), cpu_ticks()
    # A test that ends at once has not used the spare time, so the next one need not wait for a look.
    unused = False
    try:
        while waiting or running or beside:
            is_short = all(job.stage in SHORT for job in running + waiting[:1])
            spare, unused = unused or len(running) < (CORES if is_short else 1), False
            if spare or time.monotonic() - looked >= LOOK_SECONDS:
                before, ticks, looked = ticks, cpu_ticks(), time.monotonic()
                spare |= ticks[0] - before[0] >= (1 - BUSY_MAX) * (ticks[1] - before[1])
            if waiting and spare and len(running) < at_once:
                waiting[0].start(prefix, options.logs)
                running.append(waiting.pop(0))
            if deferred and running and not beside:
                deferred[0].start(AT_LOW_PRIORITY + prefix, options.logs)
                beside.append(deferred.pop(0))
            time.sleep(0.02)
            for job in running + beside:
                if result := job.poll(options.limit, f"{len({*results, job.name}):3}/{options.count}"):
                    results[job.name] = result
                    (running if job in running else beside).remove(job)
                    unused |= time.monotonic() - job.began < LOOK_SECONDS
    finally:
        for job in running + beside:
            job.kill()


def try_again(failed, prefix, options, results):
    """Replaces the results with those of second tries."""
    if len(failed) > SECOND_TRIES:
        return
    for job in failed:
        first = job.log.replace(job.log.with_suffix(".first.log"))
        run([job], 1, prefix, options, results)
        if not results[job.name][1]:
            print(f"UNSTEADY: {job.name} failed, then passed alone: {first}")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("messages", type=Path, help="output of cargo --message-format=json")
    parser.add_argument("logs", type=Path, help="directory for the output of each test")
    parser.add_argument("stages", type=lambda text: text.split(","), help=f"some of unit,conformance,{','.join(STAGES)}")
    parser.add_argument("only", nargs="*", help="only tests whose names contain one of these")
    parser.add_argument("--limit", type=int, default=600, help="seconds that one test may take")
    options = parser.parse_args()
    options.logs.mkdir(parents=True, exist_ok=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))

    found = sorted(find_jobs(options.messages), key=lambda job: job.name)
    check_lists(found)
    if empty := set(options.stages) - {job.stage for job in found}:
        sys.exit(f"no tests in {', '.join(sorted(empty))}")
    jobs = [job for job in found if job.stage in options.stages]
    jobs = [job for job in jobs if any(part in job.name for part in options.only or [""])]
    if not jobs:
        sys.exit(f"stage {','.join(options.stages)} has no such test")
    options.count = len(jobs)

    prefix, results = find_prefix(), {}
    pairs = [job for job in jobs if prefix and job.name.startswith(IN_PAIRS)]
    alone = [job for job in jobs if job.name.startswith(ALONE) or not (prefix or job.stage in SHARE_A_NETWORK)]
    background = [job for job in jobs if prefix and job.name.startswith(BESIDE_ALONE)]
    run([job for job in alone if job not in pairs], 1, prefix, options, results, background)
    run(pairs, 2, prefix, options, results)
    shared = sorted((job for job in jobs if job.name not in results), key=lambda job: not job.name.startswith(SLOW))
    run(shared, 2 * CORES, prefix, options, results)
    retriable = [job for job in jobs if job.name.startswith(TIMING_SENSITIVE) and job.stage not in SHORT]
    try_again([job for job in retriable if results[job.name][1]], prefix, options, results)
    for job in jobs:
        if results[job.name][1]:
            print(f"FAILURE: {job.name}: {job.describe_failure()}")
    passed, failed = map(sum, zip(*results.values()))
    print(f"test result: {'FAILED' if failed else 'ok'}. {passed} passed; {failed} failed")
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
