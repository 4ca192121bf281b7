/**
 * Reads the CPU time and the memory of other processes from Linux's /proc. This is how the benchmarks measure
 * all servers in the same way, whether they are ours, etcd or PostgreSQL. The formats are described in
 * proc(5).
 */
import { sumAll } from "effect/Number"
import * as NodeFs from "node:fs"

export interface Usage {
  /**
   * The user and system time since its start, of all its threads and of its child processes that have exited.
   */
  readonly cpuMicros: number
  readonly residentBytes: number
}

/** /proc counts CPU time in clock ticks (`getconf CLK_TCK`), so its resolution is 10 ms. */
const ticksPerSecond = 100

/** Indexes into the result of `readStatFields`. proc(5) numbers the same fields 3 higher. */
const parentPidField = 1
/** utime and stime, and cutime and cstime for the child processes. */
const cpuTickFields = [11, 12, 13, 14]

/** Returns the usage of one process, or zeros if it is gone. */
export const of = (pid: number): Usage => {
  const fields = readStatFields(pid)
  const ticks = cpuTickFields.reduce((sum, index) => sum + Number(fields[index] ?? 0), 0)
  const residentKibibytes = numberAfter("VmRSS:", readOrEmpty(`/proc/${pid}/status`))
  return { cpuMicros: (ticks * 1_000_000) / ticksPerSecond, residentBytes: residentKibibytes * 1024 }
}

/** Returns the total usage of one or more processes. */
export const ofAll = (pids: ReadonlyArray<number>): Usage =>
  pids.map(of).reduce((sum, usage) => ({
    cpuMicros: sum.cpuMicros + usage.cpuMicros,
    residentBytes: sum.residentBytes + usage.residentBytes
  }))

/**
 * Returns the CPU time of a running process without rounding it to 10 ms, for jobs that take little more than
 * that. Unlike `of`, it leaves out threads that have exited, and child processes.
 */
export const readExactCpuMillis = (pid: number): number => {
  const threads = NodeFs.readdirSync(`/proc/${pid}/task`)
  // The first field is the time for which the thread has run, in nanoseconds.
  const nanos = threads.map((id) => Number(readOrEmpty(`/proc/${pid}/task/${id}/schedstat`).split(" ")[0]))
  return sumAll(nanos) / 1_000_000
}

/**
 * Returns the resident memory that no file backs, such as the heap. The rest of RSS is mostly the program's
 * code, of which the host keeps one copy however many servers run it.
 */
export const readPrivateBytes = (pid: number): number =>
  numberAfter("RssAnon:", readOrEmpty(`/proc/${pid}/status`)) * 1024

/** Returns the ids of the direct children of these processes. */
export const findChildren = (parents: ReadonlyArray<number>): ReadonlyArray<number> => {
  // The entries of /proc that are not processes give NaN, which the filter drops.
  const allPids = NodeFs.readdirSync("/proc")
    .map(Number)
    .filter((pid) => pid > 0)
  return allPids.filter((pid) => parents.includes(Number(readStatFields(pid)[parentPidField])))
}

/**
 * Returns the fields of /proc/PID/stat that follow the name of the process. The line looks like "1234 (name)
 * S 1200 …", and the name may itself contain spaces and parentheses.
 */
const readStatFields = (pid: number): ReadonlyArray<string> => {
  const stat = readOrEmpty(`/proc/${pid}/stat`)
  return stat.slice(stat.lastIndexOf(")") + ") ".length).split(" ")
}

/** Returns "" if the file cannot be read, because a process can exit at any moment, and its files with it. */
const readOrEmpty = (path: string): string => {
  try {
    return NodeFs.readFileSync(path, "utf8")
  } catch {
    return ""
  }
}

/** Returns the integer that follows `label` in the text, or 0 if the label does not occur. */
const numberAfter = (label: string, text: string): number => {
  const labelIndex = text.indexOf(label)
  return labelIndex === -1 ? 0 : Number.parseInt(text.slice(labelIndex + label.length), 10)
}
