/**
 * Measures the longest _block_ of this process's event loop: the longest time in which no timer could run. A
 * timer fires every 2 ms, and the longest gap between two of its ticks counts as that block.
 */

const tickMillis = 2

const threadCpuMillis = (): number => {
  const { system, user } = process.threadCpuUsage()
  return (system + user) / 1000
}

/**
 * Starts watching, until the process ends. Returns a function that reports these figures:
 *
 * - `blockMillis`: the longest block since the function's previous call, by the clock.
 * - `blockCpuMillis`: the same in CPU time of this thread. It leaves out the time for which other processes
 *   of the host had the CPU.
 * - `residentMegabytes`: the current resident memory of the process.
 */
export const watch = () => {
  let lastTick = { cpu: threadCpuMillis(), wall: performance.now() }
  let longest = { blockCpuMillis: 0, blockMillis: 0 }
  const tick = () => {
    const now = { cpu: threadCpuMillis(), wall: performance.now() }
    longest.blockCpuMillis = Math.max(longest.blockCpuMillis, now.cpu - lastTick.cpu)
    longest.blockMillis = Math.max(longest.blockMillis, now.wall - lastTick.wall)
    lastTick = now
  }
  setInterval(tick, tickMillis).unref()
  return () => {
    const figures = { ...longest, residentMegabytes: process.memoryUsage.rss() / 1e6 }
    longest = { blockCpuMillis: 0, blockMillis: 0 }
    return figures
  }
}
