// The rules of scripts/lint-scripts for JavaScript: those that ESLint recommends.
import { createRequire } from 'node:module';

const installed = createRequire(new URL('installed/node/', import.meta.url));
const globals = installed('globals');

export default [
  installed('@eslint/js').configs.recommended,
  { files: ['crates/**'], languageOptions: { globals: globals.browser } },
  { files: ['crates/**/*.mjs'], languageOptions: { globals: globals.node } },
  // Test programs run in Node.js, and send functions to a browser.
  { ignores: ['crates/**'], languageOptions: { globals: { ...globals.node, ...globals.browser } } },
];
