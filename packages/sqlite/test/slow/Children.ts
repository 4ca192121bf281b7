/** Finds the child processes for SQL, with what Linux and macOS have. */
import { execFileSync } from "node:child_process"
import * as fs from "node:fs"

const readIfAlive = (path: string): string => {
  try {
    return fs.readFileSync(path, "utf8")
  } catch (cause) {
    if (["ENOENT", "ESRCH"].includes((cause as NodeJS.ErrnoException).code!)) return ""
    throw cause
  }
}

/** One line for each process: its id, that of its parent, and its command. */
const listProcesses = (): ReadonlyArray<string> =>
  fs.existsSync("/proc/self/status")
    ? fs
        .readdirSync("/proc")
        .filter((name) => /^\d+$/.test(name))
        .map(
          (pid) =>
            `${pid} ${/PPid:\s*(\d+)/.exec(readIfAlive(`/proc/${pid}/status`))?.[1]} ${readIfAlive(`/proc/${pid}/cmdline`)}`
        )
    : execFileSync("ps", ["-A", "-ww", "-o", "pid=,ppid=,command="], { encoding: "utf8" }).split("\n")

const list = () =>
  listProcesses()
    .filter((line) => line.includes("effect-raft-sql"))
    .map((line) => line.trim().split(/\s+/, 2).map(Number))

export const of = (parent = process.pid): ReadonlyArray<number> =>
  list().flatMap(([pid, ppid]) => (ppid === parent ? [pid!] : []))

export const isRunning = (child: number): boolean => list().some(([pid]) => pid === child)
