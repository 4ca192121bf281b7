/** The CPU time and memory of a process, as Linux counts them in /proc. */
import * as NodeFs from "node:fs"

export interface Usage {
  /** User and system time of all its threads. */
  readonly cpuMicros: number
  readonly residentBytes: number
}

const ticksPerSecond = 100

/** Zeros for a process that is gone. */
export const of = (pid: number): Usage => {
  const stat = read(`/proc/${pid}/stat`)
  // The name, which may hold blanks, stands in brackets before.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ")
  const ticks = Number(fields[11] ?? 0) + Number(fields[12] ?? 0)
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
