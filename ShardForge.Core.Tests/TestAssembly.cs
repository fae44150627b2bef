using NUnit.Framework;

// Cluster tests spend most of their time waiting for elections and timeouts, so more tests run in parallel than there are CPUs. A test that
// must run alone is marked NonParallelizable.
[assembly: Parallelizable(ParallelScope.Fixtures)]
[assembly: LevelOfParallelism(4)]
