"""One run of the benchmarks, which writes the tables of docs/internals/performance.md."""
