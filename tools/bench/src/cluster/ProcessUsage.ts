/** The CPU time and memory of a process, as Linux counts them in /proc. */
import * as NodeFs from "node:fs"

export interface Usage {
  /** User and system time of all its threads, and of its children that have exited. */
  readonly cpuMicros: number
  readonly residentBytes: number
}

const ticksPerSecond = 100

/** Zeros for a process that is gone. */
export const of = (pid: number): Usage => {
  const ticks = readStat(pid)
    .slice(11, 15)
    .reduce((sum, field) => sum + Number(field), 0)
  return {
    cpuMicros: (ticks * 1_000_000) / ticksPerSecond,
    residentBytes: numberAfter("VmRSS:", read(`/proc/${pid}/status`)) * 1024
  }
}

/** The sum over several processes. */
export const ofAll = (pids: ReadonlyArray<number>): Usage =>
  pids.map(of).reduce((sum, one) => ({
    cpuMicros: sum.cpuMicros + one.cpuMicros,
    residentBytes: sum.residentBytes + one.residentBytes
  }))

/** The running children of these processes. */
export const findChildren = (parents: ReadonlyArray<number>): ReadonlyArray<number> =>
  NodeFs.readdirSync("/proc")
    .map(Number)
    .filter((pid) => pid > 0 && parents.includes(Number(readStat(pid)[1])))

/** The fields after the name, which is in brackets and may contain blanks. */
const readStat = (pid: number): ReadonlyArray<string> => {
  const stat = read(`/proc/${pid}/stat`)
  return stat.slice(stat.lastIndexOf(")") + 2).split(" ")
}

const read = (path: string): string => {
  try {
    return NodeFs.readFileSync(path, "utf8")
  } catch {
    return ""
  }
}

const numberAfter = (label: string, text: string): number => {
  const at = text.indexOf(label)
  return at === -1 ? 0 : Number.parseInt(text.slice(at + label.length), 10)
}
