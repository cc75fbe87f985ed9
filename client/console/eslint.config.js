import hooks from "eslint-plugin-react-hooks";
import typescript from "typescript-eslint";

export default [...typescript.configs.strict, { files: ["src/**"], ...hooks.configs.flat.recommended }];
