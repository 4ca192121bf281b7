import Theme from "vitepress/theme-without-fonts"
// oxlint-disable-next-line import/no-unassigned-import
import "./look.css"

export default Theme
