import js from "@eslint/js";

export default [
  js.configs.recommended,
  {
    rules: {
      // The type checker knows the browser's names, and reports unknown ones.
      "no-undef": "off",
      eqeqeq: ["error", "always", { null: "ignore" }],
      "max-lines-per-function": ["error", 100],
      "no-eval": "error",
      "no-var": "error",
      "prefer-const": "error",
      "no-restricted-properties": [
        "error",
        ...["innerHTML", "outerHTML", "insertAdjacentHTML"].map((property) => ({ property, message: "Text from nodes must stay text." })),
      ],
    },
  },
];
