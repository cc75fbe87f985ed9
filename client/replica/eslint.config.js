// ESLint and its plugins are installed with annalsdb.
export { default } from "../typescript/eslint.config.js";
