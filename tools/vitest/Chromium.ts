/**
 * Finds a browser for the tests that use Playwright. It takes the first of these:
 *
 * - the binary that `$CHROMIUM` names;
 * - a Chromium or Chrome on the PATH;
 * - on macOS and Windows, the installed Chrome;
 * - the Chromium of the npm package `@sparticuz/chromium`, which is installed when it is first needed. It
 *   brings its own shared libraries, so it needs neither root nor the system's package manager.
 */
import { execFileSync } from "node:child_process"
import * as fs from "node:fs"
import * as path from "node:path"

/** The options for playwright-core's `launch` that select the browser. */
export interface Chromium {
  readonly executablePath?: string
  readonly channel?: string
  readonly env?: Record<string, string | undefined>
}

/**
 * How long a test waits for something on a page. Only a page that hangs should reach this timeout. It is
 * shorter than the test's own timeout, so that the error says what the test was waiting for.
 */
export const timeoutMillis = 120_000

const executableNames = ["chromium", "chromium-browser", "google-chrome", "google-chrome-stable"]
const packageVersion = "158.0.1"
const installDirectory = path.resolve(
  import.meta.dirname,
  `../../node_modules/.cache/chromium-${packageVersion}`
)

/** Returns the browser to launch, and installs one if necessary. Throws, with advice, if it can get none. */
export const find = (): Chromium => {
  const named = process.env["CHROMIUM"]
  if (named !== undefined) {
    if (fs.existsSync(named)) return { executablePath: named }
    throw new Error(`$CHROMIUM is ${named}, which does not exist. Set it to the path of a Chromium binary`)
  }

  const executablePath = (process.env["PATH"] ?? "")
    .split(path.delimiter)
    .flatMap((folder) => executableNames.map((name) => path.join(folder, name)))
    .find((file) => fs.existsSync(file))
  if (executablePath !== undefined) return { executablePath }

  // Playwright knows where Chrome is installed on these systems.
  if (process.platform === "darwin" || process.platform === "win32") return { channel: "chrome" }

  if (process.arch !== "x64")
    throw new Error(`npm has no Chromium for ${process.arch}. Install one, and set $CHROMIUM to its path`)
  if (!fs.existsSync(installDirectory)) install()
  return {
    executablePath: path.join(installDirectory, "chromium"),
    env: {
      ...process.env,
      LD_LIBRARY_PATH: path.join(installDirectory, "al2023/lib"),
      FONTCONFIG_PATH: path.join(installDirectory, "fonts")
    }
  }
}

/**
 * Installs the npm package, and keeps only the browser that it unpacks. The work happens in a staging
 * directory that is renamed at the end, so that `find` never sees an interrupted installation.
 */
const install = (): void => {
  process.stdout.write(`Installing @sparticuz/chromium ${packageVersion} into ${installDirectory}\n`)
  const staging = `${installDirectory}.${process.pid}`
  fs.mkdirSync(staging, { recursive: true })
  const options = { cwd: staging, stdio: "inherit" } as const
  fs.writeFileSync(path.join(staging, "package.json"), "{}")
  execFileSync(
    "npm",
    ["install", "--no-audit", "--no-fund", "--loglevel=error", `@sparticuz/chromium@${packageVersion}`],
    options
  )

  // Asking the package for its executable makes it unpack the browser into TMPDIR. It unpacks the shared
  // libraries only if it believes that it runs on AWS Lambda.
  const unpack = `await (await import("@sparticuz/chromium")).default.executablePath()`
  execFileSync(process.execPath, ["--input-type=module", "--eval", unpack], {
    ...options,
    env: { ...process.env, TMPDIR: staging, AWS_LAMBDA_JS_RUNTIME: "nodejs24.x" }
  })

  // The package's font configuration looks for fonts in /tmp, so replace it with one that points to the
  // unpacked fonts. Without any font, a browser shows no text at all.
  const fonts = '<?xml version="1.0"?>\n<fontconfig><dir prefix="relative">fonts</dir></fontconfig>\n'
  fs.writeFileSync(path.join(staging, "fonts/fonts.conf"), fonts)

  fs.rmSync(path.join(staging, "node_modules"), { recursive: true })
  fs.renameSync(staging, installDirectory)
}
