[inputs: ["*.exs", ".formatter.exs", "{lib,scripts,test}/**/*.{ex,exs}"], line_length: 120]
