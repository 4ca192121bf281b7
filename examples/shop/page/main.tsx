import { createRoot } from "react-dom/client"
import { Page } from "./Page.tsx"

createRoot(document.querySelector("main")!).render(<Page />)
