/**
 * Finds a browser for tests: `$CHROMIUM`, a Chromium or Chrome on the PATH, or the one of
 * `@sparticuz/chromium`, which is installed from npm when it is first needed. It brings its own libraries, so
 * it needs neither root nor a package manager.
 */
import { execFileSync } from "node:child_process"
import * as fs from "node:fs"
import * as path from "node:path"

/** How playwright-core launches the browser. */
export interface Chromium {
  readonly executablePath?: string
  readonly channel?: string
  readonly env?: Record<string, string | undefined>
}

/**
 * How long a test waits for a page. It only ends what hangs, and is shorter than the timeout of the test, so
 * that the error says what was missing.
 */
export const timeoutMillis = 120_000

const names = ["chromium", "chromium-browser", "google-chrome", "google-chrome-stable"]
const version = "158.0.1"
const installed = path.resolve(import.meta.dirname, `../../node_modules/.cache/chromium-${version}`)

export const find = (): Chromium => {
  const named = process.env["CHROMIUM"]
  if (named !== undefined) {
    if (fs.existsSync(named)) return { executablePath: named }
    throw new Error(`$CHROMIUM is ${named}, which does not exist. Set it to the path of a Chromium binary`)
  }
  const executablePath = (process.env["PATH"] ?? "")
    .split(path.delimiter)
    .flatMap((folder) => names.map((name) => path.join(folder, name)))
    .find((file) => fs.existsSync(file))
  if (executablePath !== undefined) return { executablePath }
  // Playwright knows where these systems have their Chrome.
  if (process.platform === "darwin" || process.platform === "win32") return { channel: "chrome" }
  if (process.arch !== "x64")
    throw new Error(`npm has no Chromium for ${process.arch}. Install one, and set $CHROMIUM to its path`)
  if (!fs.existsSync(installed)) install()
  return {
    executablePath: path.join(installed, "chromium"),
    env: {
      ...process.env,
      LD_LIBRARY_PATH: path.join(installed, "al2023/lib"),
      FONTCONFIG_PATH: path.join(installed, "fonts")
    }
  }
}

/**
 * The package unpacks its files into the temporary directory, and its libraries only where it believes to run
 * on Lambda.
 */
const install = (): void => {
  process.stdout.write(`Installing @sparticuz/chromium ${version} into ${installed}\n`)
  const partial = `${installed}.${process.pid}`
  fs.mkdirSync(partial, { recursive: true })
  const options = { cwd: partial, stdio: "inherit" } as const
  fs.writeFileSync(path.join(partial, "package.json"), "{}")
  execFileSync(
    "npm",
    ["install", "--no-audit", "--no-fund", "--loglevel=error", `@sparticuz/chromium@${version}`],
    options
  )
  const unpack = `await (await import("@sparticuz/chromium")).default.executablePath()`
  execFileSync(process.execPath, ["--input-type=module", "--eval", unpack], {
    ...options,
    env: { ...process.env, TMPDIR: partial, AWS_LAMBDA_JS_RUNTIME: "nodejs24.x" }
  })
  // The package looks for its fonts in /tmp, and without any font a browser shows no text at all.
  const fonts = '<?xml version="1.0"?>\n<fontconfig><dir prefix="relative">fonts</dir></fontconfig>\n'
  fs.writeFileSync(path.join(partial, "fonts/fonts.conf"), fonts)
  fs.rmSync(path.join(partial, "node_modules"), { recursive: true })
  fs.renameSync(partial, installed)
}
