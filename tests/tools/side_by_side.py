"""Runs compiled tests side by side, each in a network namespace of its own. Called by tests/run.

Tests with real processes mostly wait, so more of them run at once than there are cores, but the
next one starts only while the machine has time to spare. Those of tests/alone.txt judge time and
get the machine to themselves. The others share one queue, which begins with those of tests/slow.txt.
Tests in virtual time run beside that queue at the lowest priority, and use the time that it leaves.

A machine that stands still for 200 ms costs a call its sound, whatever the product does. So a test
of tests/timing-sensitive.txt that fails is run once more, alone. If it passes then, its first output
is kept and the run names it as unsteady. STRICT=1 gives no second try; other tests never get one.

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
# desk's scenarios run on each of these databases, as a job of its own.
ENGINES = ["postgres", "sqlite"]
# The programs of "unit" that start peers, such as NATS, an S3 server or promtool.
NEED_PEERS = {"nodes", "shell", "desk"}
# Programs that only compute, so that no delay can fail them.
VIRTUAL_TIME = {*STAGES["sim"], "app_core", "control_core", "pop_core", "pop_media", "pop_sip", "floors", "tidy"}
# Tests in a module of this name read files from outside the repository.
CONFORMANCE = "conformance::"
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


def find_jobs(messages):
    """Yields stage and job of everything that cargo's messages name."""
    built = map(json.loads, messages.read_text().splitlines())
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
        skipped = ["--skip", CONFORMANCE]
        for engine in (engine for engine in ENGINES if name == "desk lib"):
            yield stage, Job(f"{name} {engine}", [program, f"::{engine}::", "--skip", CONFORMANCE], directory)
            skipped += ["--skip", f"::{engine}::"]
        if any(CONFORMANCE not in test for test in tests):
            yield stage, Job(name, [program, *skipped], directory)
        if any(CONFORMANCE in test for test in tests):
            yield "conformance", Job(f"{name} conformance", [program, CONFORMANCE], directory)


def names_in(file, jobs):
    """Reads a list of tests. A line that names nothing is an error: its test was renamed."""
    lines = (Path(__file__).parent.parent / file).read_text().splitlines()
    names = set()
    for start in (line for line in lines if line and not line.startswith("#")):
        found = {job.name for job in jobs if job.name.startswith(start)}
        if not found:
            sys.exit(f"tests/{file}: no test begins with '{start}'")
        names |= found
    return names


def cpu_ticks():
    """Returns the spare ticks (nice, idle, waiting for a disk) and all ticks of the machine."""
    ticks = [int(word) for word in Path("/proc/stat").read_text().split()[1:9]]
    return (ticks[1] if os.nice(0) <= 0 else 0) + ticks[3] + ticks[4], sum(ticks)


def run(jobs, at_once, prefix, options, background=()):
    """Returns the results by name. `background` jobs run at low priority, one for each core."""
    waiting, running, results = list(jobs), [], {}
    deferred, beside = list(background), []
    looked, ticks = time.monotonic(), cpu_ticks()
    try:
        while waiting or running or deferred or beside:
            spare = not running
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
    parser.add_argument("stages", help=f"some of unit,conformance,{','.join(STAGES)}")
    parser.add_argument("only", nargs="*", help="only tests whose names contain one of these")
    parser.add_argument("--limit", type=int, default=600, help="seconds that one test may take")
    parser.add_argument("--without-peers", action="store_true", help="skip programs that need peers")
    options = parser.parse_args()
    stages = options.stages.split(",")
    options.logs.mkdir(parents=True, exist_ok=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))

    found = sorted(find_jobs(options.messages), key=lambda entry: entry[1].name)
    alone = names_in("alone.txt", [job for _, job in found])
    heavy = names_in("long.txt", [job for _, job in found])
    timing_sensitive = names_in("timing-sensitive.txt", [job for _, job in found])
    slow = names_in("slow.txt", [job for _, job in found])
    heavy -= {job.name for stage, job in found if stage == "conformance"}
    found = [("heavy" if job.name in heavy else stage, job) for stage, job in found]
    if empty := set(stages) - {stage for stage, _ in found}:
        sys.exit(f"no tests in {', '.join(sorted(empty))}")
    jobs = [job for stage, job in found if stage in stages]
    jobs = [job for job in jobs if any(part in job.name for part in options.only or [""])]
    if options.without_peers:
        jobs = [job for job in jobs if job.name.split()[0] not in NEED_PEERS]
    if not jobs:
        sys.exit(f"stage {options.stages} has no such test")
    prefix, at_once = IN_NAMESPACE, 2 * CORES
    if subprocess.run(IN_NAMESPACE + ["true"], capture_output=True).returncode != 0:
        print("network namespaces need root: one test at a time")
        prefix, at_once = [], 1

    results = run([job for job in jobs if job.name in alone], 1, prefix, options)
    shared = sorted((job for job in jobs if job.name not in alone), key=lambda job: job.name not in slow)
    background = [job for job in shared if job.name.split()[0] in VIRTUAL_TIME]
    results |= run([job for job in shared if job not in background], at_once, prefix, options, background)
    retriable = [job for job in jobs if results[job.name][1] and job.name in timing_sensitive]
    results |= try_again(retriable, prefix, options)
    for job in jobs:
        if results[job.name][1]:
            print(f"FAILURE: {job.name}: {job.describe_failure()}")
    passed, failed = map(sum, zip(*results.values()))
    print(f"test result: {'FAILED' if failed else 'ok'}. {passed} passed; {failed} failed")
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
