"""Runs compiled tests side by side, each in a network namespace of its own. Called by tests/run.

Tests with real processes mostly wait, so more of them run at once than there are cores, but the
next one starts only while the machine has time to spare. Those of tests/alone.txt judge time and
run one at a time, while the unit tests are compiled at the lowest priority. The others share one queue,
which begins with those of tests/slow.txt. Tests in virtual time run beside that queue at the lowest
priority, and use the time that it leaves.

A machine that stands still for 200 ms costs a call its sound, whatever the product does. So a test
of tests/timing-sensitive.txt that fails is run once more, alone. If it passes then, its first output
is kept and the run names it as unsteady. Other tests never get a second try. STRICT=1 gives none
at all, and compiles everything first.

cargo-nextest does much the same, but Debian 12 does not have it, and compiling it takes longer
than all the tests.
"""

import argparse
import json
import os
import shlex
import signal
import subprocess
import sys
import time
from pathlib import Path

# Test programs by stage. Any program that is not named here belongs to "unit". The tests of
# tests/long.txt belong to "heavy", and those with CONFORMANCE in their names to "conformance".
STAGES = {
    "sim": ["sim", "linear", "mutants"],
    "promises": ["promises"],
    "e2e": ["e2e", "hosts"],
    "heavy": ["control_chaos"],
    "previous": ["previous"],
}
# Each test of these starts processes or computes for long, and gets a process of its own.
SPLIT = {"nodes", "shell"}.union(*STAGES.values())
# Programs whose tests together take too long for one job, and the number of their jobs.
SHARDS = {"desk lib": 9, "pop_core lib": 4}
# The programs of "unit" that start peers, such as NATS, an S3 server or promtool, or that need root.
NEED_PEERS = {"nodes", "shell", "desk", "pop_shell"}
# Programs that only compute, so that no delay can fail them.
VIRTUAL_TIME = {*STAGES["sim"], "app_core", "control_core", "pop_core", "pop_media", "pop_sip", "floors", "tidy"}
# Tests in a module of this name read files from outside the repository.
CONFORMANCE = "conformance::"
LISTS = ["alone.txt", "long.txt", "timing-sensitive.txt", "slow.txt"]
# More failures than these in one run are not the machine's doing.
SECOND_TRIES = 0 if os.environ.get("STRICT") else 3
CORES = len(os.sched_getaffinity(0))
# No further test starts while more of the machine than this is busy.
BUSY_MAX = 0.6
LOOK_SECONDS = 0.5
# A test at low priority may take this many times longer.
BACKGROUND_SLOWDOWN = 3
# Where the kernel schedules by session, only the session's own priority counts against other sessions.
AT_LOW_PRIORITY = ["nice", "-n19", "sh", "-c", '(echo 19 >/proc/self/autogroup) 2>/dev/null; exec "$@"', "sh"]
# Unlike niceness, this policy lets any other task preempt at once.
WHEN_IDLE = ["chrt", "--idle", "0", *AT_LOW_PRIORITY]
IN_NAMESPACE = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]


class Job:
    """One test, or all the tests of a quick program."""

    def __init__(self, name, command, directory):
        self.name, self.command, self.directory = name, command, directory

    def start(self, prefix, logs):
        self.log = logs / (self.name.replace(" ", "-").replace("::", "-") + ".log")
        self.began = time.monotonic()
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                prefix + self.command,
                cwd=self.directory,
                env={"CARGO": "cargo", **os.environ, "CARGO_MANIFEST_DIR": str(self.directory)},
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

    def poll(self, limit):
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
        print(f"{verdict:8} {seconds:5.1f} s, CPU {cpu:5.1f} s  {self.name}", flush=True)
        if failed:
            told = [line for line in lines if not line.endswith("... ok")]
            if len(told) > 80:
                told[30:-50] = ["…"]
            print(*(f"    {line}" for line in told), f"    all of it: {self.log}", sep="\n")
        return passed, failed


def find_jobs(*files):
    """Yields stage and job of everything that cargo's messages name."""
    built = (json.loads(line) for file in files for line in file.read_text().splitlines())
    programs = {m["executable"]: m for m in built if m.get("executable") and m["profile"]["test"]}
    sources = {message["target"]["src_path"] for message in programs.values()}
    if len(sources) < len(programs):
        sys.exit("tests were compiled twice: the two builds in tests/run do not share their crates")
    for program, message in programs.items():
        name = message["target"]["name"]
        directory = Path(message["manifest_path"]).parent
        stage = next((stage for stage, names in STAGES.items() if name in names), "unit")
        listed = subprocess.check_output([program, "--list"], text=True).splitlines()
        tests = [line.removesuffix(": test") for line in listed if line.endswith(": test")]
        if name in SPLIT:
            for test in tests:
                command = [program, "--exact", test, "--nocapture"]
                job = Job(f"{name} {test}", command, directory)
                yield "conformance" if CONFORMANCE in test else stage, job
            continue
        name = f"{name} {message['target']['kind'][0]}"
        if any(CONFORMANCE in test for test in tests):
            yield "conformance", Job(f"{name} conformance", [program, CONFORMANCE], directory)
        tests = [test for test in tests if CONFORMANCE not in test]
        heavy = [test for test in tests if f"{name} {test}".startswith(HEAVY)]
        for test in heavy:
            yield stage, Job(f"{name} {test}", [program, "--exact", test], directory)
        tests = [test for test in tests if test not in heavy]
        count = min(SHARDS.get(name, 1), len(tests))
        for shard in range(count):
            job_name = f"{name} {shard + 1}" if count > 1 else name
            yield stage, Job(job_name, [program, "--exact", *tests[shard::count]], directory)


def read_list(file):
    """Returns how the names of a list's tests begin."""
    lines = (Path(__file__).parent.parent / file).read_text().splitlines()
    return tuple(line for line in lines if line and not line.startswith("#"))


ALONE, HEAVY, TIMING_SENSITIVE, SLOW = map(read_list, LISTS)


def check_lists(names):
    """A line that names nothing is an error: its test was renamed."""
    for file in LISTS:
        for start in read_list(file):
            if not any(name.startswith(start) for name in names):
                sys.exit(f"tests/{file}: no test begins with '{start}'")


def load_jobs(*files):
    """Returns stage and job of every test, sorted by name."""
    found = sorted(find_jobs(*files), key=lambda entry: entry[1].name)
    return [("heavy" if stage != "conformance" and job.name.startswith(HEAVY) else stage, job) for stage, job in found]


def select(found, options):
    """Returns the jobs that were asked for."""
    jobs = [job for stage, job in found if stage in options.stages]
    jobs = [job for job in jobs if any(part in job.name for part in options.only or [""])]
    return [job for job in jobs if not (options.without_peers and job.name.split()[0] in NEED_PEERS)]


def run_while_compiling(jobs, prefix, options, messages):
    """Compiles the unit tests, and meanwhile runs jobs one at a time. Returns their results by name."""
    results = {}
    with messages.open("w") as output:
        command = WHEN_IDLE + shlex.split(options.compile)
        compiler = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, start_new_session=True)
    try:
        for job in jobs:
            if compiler.poll() is None:
                results |= run([job], 1, prefix, options)
        if compiler.wait() != 0:
            sys.exit("FAILURE: the unit tests do not compile")
    finally:
        if compiler.poll() is None:
            os.killpg(compiler.pid, signal.SIGKILL)
    return results


def cpu_ticks():
    """Returns the spare ticks (nice, idle, waiting for a disk) and all ticks of the machine."""
    ticks = [int(word) for word in Path("/proc/stat").read_text().split()[1:9]]
    return (ticks[1] if os.nice(0) <= 0 else 0) + ticks[3] + ticks[4], sum(ticks)


def run(jobs, at_once, prefix, options, background=()):
    """Returns the results by name. `background` jobs run at low priority, one for each core."""
    waiting, running, results = list(jobs), [], {}
    deferred, beside = list(background), []
    looked, ticks = time.monotonic(), cpu_ticks()
    # A test that ends at once has not used the spare time, so the next one need not wait for a look.
    unused = False
    try:
        while waiting or running or deferred or beside:
            spare, unused = unused or not running, False
            if spare or time.monotonic() - looked >= LOOK_SECONDS:
                before, ticks, looked = ticks, cpu_ticks(), time.monotonic()
                spare |= ticks[0] - before[0] >= (1 - BUSY_MAX) * (ticks[1] - before[1])
            if waiting and spare and len(running) < at_once:
                waiting[0].start(prefix, options.logs)
                running.append(waiting.pop(0))
            if deferred and len(beside) < CORES:
                deferred[0].start(AT_LOW_PRIORITY, options.logs)
                beside.append(deferred.pop(0))
            time.sleep(0.02)
            for started, limit in (running, options.limit), (beside, BACKGROUND_SLOWDOWN * options.limit):
                for job in list(started):
                    if result := job.poll(limit):
                        results[job.name] = result
                        started.remove(job)
                        unused |= started is running and time.monotonic() - job.began < LOOK_SECONDS
    finally:
        for job in running + beside:
            job.kill()
    return results


def try_again(failed, prefix, options):
    """Returns the results of second tries by name."""
    if len(failed) > SECOND_TRIES:
        return {}
    results = {}
    for job in failed:
        first = job.log.replace(job.log.with_suffix(".first.log"))
        results |= run([job], 1, prefix, options)
        if not results[job.name][1]:
            print(f"UNSTEADY: {job.name} failed, then passed alone: {first}")
    return results


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("messages", type=Path, help="output of cargo --message-format=json")
    parser.add_argument("logs", type=Path, help="directory for the output of each test")
    parser.add_argument("stages", type=lambda text: text.split(","), help=f"some of unit,conformance,{','.join(STAGES)}")
    parser.add_argument("only", nargs="*", help="only tests whose names contain one of these")
    parser.add_argument("--compile", required=True, help="cargo command that compiles the unit tests")
    parser.add_argument("--limit", type=int, default=600, help="seconds that one test may take")
    parser.add_argument("--without-peers", action="store_true", help="skip programs that need peers")
    options = parser.parse_args()
    options.logs.mkdir(parents=True, exist_ok=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))

    prefix, at_once = IN_NAMESPACE, 2 * CORES
    if subprocess.run(IN_NAMESPACE + ["true"], capture_output=True).returncode != 0:
        print("network namespaces need root: one test at a time")
        prefix, at_once = [], 1

    early = [job for job in select(load_jobs(options.messages), options) if job.name.startswith(ALONE)]
    unit_messages = options.messages.with_suffix(".unit.json")
    results = run_while_compiling(early if SECOND_TRIES else [], prefix, options, unit_messages)
    early = [job for job in early if job.name in results]

    found = load_jobs(options.messages, unit_messages)
    check_lists([job.name for _, job in found])
    if empty := set(options.stages) - {stage for stage, _ in found}:
        sys.exit(f"no tests in {', '.join(sorted(empty))}")
    jobs = [job for job in select(found, options) if job.name not in results]
    if not early + jobs:
        sys.exit(f"stage {','.join(options.stages)} has no such test")
    results |= run([job for job in jobs if job.name.startswith(ALONE)], 1, prefix, options)
    shared = sorted((job for job in jobs if job.name not in results), key=lambda job: not job.name.startswith(SLOW))
    background = [job for job in shared if job.name.split()[0] in VIRTUAL_TIME]
    results |= run([job for job in shared if job not in background], at_once, prefix, options, background)
    retriable = [job for job in early + jobs if job.name.startswith(TIMING_SENSITIVE)]
    results |= try_again([job for job in retriable if results[job.name][1]], prefix, options)
    for job in early + jobs:
        if results[job.name][1]:
            print(f"FAILURE: {job.name}: {job.describe_failure()}")
    passed, failed = map(sum, zip(*results.values()))
    print(f"test result: {'FAILED' if failed else 'ok'}. {passed} passed; {failed} failed")
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
