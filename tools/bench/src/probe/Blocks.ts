/**
 * The longest block of this process's event loop. In CPU time, other processes on the machine do not count.
 */

const cpuMillis = (): number => {
  const { system, user } = process.threadCpuUsage()
  return (system + user) / 1000
}

/** The returned function reports the figures since its previous call. */
export const watch = () => {
  let last = { cpu: cpuMillis(), wall: performance.now() }
  let longest = { blockCpuMillis: 0, blockMillis: 0 }
  const tick = () => {
    const now = { cpu: cpuMillis(), wall: performance.now() }
    longest.blockCpuMillis = Math.max(longest.blockCpuMillis, now.cpu - last.cpu)
    longest.blockMillis = Math.max(longest.blockMillis, now.wall - last.wall)
    last = now
  }
  setInterval(tick, 2).unref()
  return () => {
    const figures = { ...longest, residentMegabytes: process.memoryUsage.rss() / 1e6 }
    longest = { blockCpuMillis: 0, blockMillis: 0 }
    return figures
  }
}
