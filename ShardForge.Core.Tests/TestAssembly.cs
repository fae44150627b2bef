using NUnit.Framework;

// Cluster tests spend most of their time waiting for elections and timeouts, so more tests run in parallel than there are CPUs. A test that
// must run alone is marked NonParallelizable. That includes every test that forces garbage collections: they pause all clusters in the
// process for longer than the election timeout.
[assembly: Parallelizable(ParallelScope.Fixtures)]
[assembly: LevelOfParallelism(4)]
