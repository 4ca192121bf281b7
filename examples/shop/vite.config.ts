import react from "@vitejs/plugin-react"
import { defineConfig } from "vite"

// React gets a file of its own, which stays in the browser's cache from one release to the next.
const groups = [{ name: "react", test: /node_modules[\\/](react|react-dom|scheduler)[\\/]/ }]

export default defineConfig({
  plugins: [react()],
  build: {
    outDir: "bundle/public",
    // Writes source maps for your error tracker. The server does not send them to browsers.
    sourcemap: "hidden",
    rolldownOptions: { output: { codeSplitting: { groups } } }
  }
})
