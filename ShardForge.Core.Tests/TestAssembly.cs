using NUnit.Framework;
using ShardForge.Tests;

// A test that needs an election, a lease or a timeout runs in virtual time. The others run one at a time, so that none takes the CPU from a
// test that waits for real processes or sockets.
[assembly: SimulatedTests]
[assembly: LevelOfParallelism(1)]
