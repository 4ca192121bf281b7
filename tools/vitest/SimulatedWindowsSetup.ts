/**
 * Simulates Windows only while the tests of a file run: Vitest needs the real platform to find the next file.
 */
import { beforeAll } from "vitest"

beforeAll(async () => {
  const { platform } = process
  await import("./SimulatedWindows.ts")
  Object.defineProperty(process, "platform", { value: "win32" })
  return () => void Object.defineProperty(process, "platform", { value: platform })
})
