// Runs before the README's commands. The clone's Node is an optional dependency, so if it fails to install, pnpm
// continues with the user's Node. This file is JavaScript, because that Node may be unable to run TypeScript.
if (!process.features.typescript) {
  console.error(
    `This is Node ${process.versions.node}, which can't run our TypeScript. pnpm normally installs Node 26 into ` +
      "node_modules, but has not done so here.\nInstall Node 26.1 or newer yourself. Or, if a download failed or you " +
      "left out optional dependencies, delete node_modules and repeat the command."
  )
  process.exit(1)
}
