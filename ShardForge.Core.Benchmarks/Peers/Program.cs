using ShardForge.Benchmarks.Peers.Disks;
using ShardForge.Benchmarks.Peers.Engines;

// Compares the LSM engine with other storage engines on the same data and workloads. See docs/reference/benchmarks.md.
return args switch
{
    [EngineRun.Argument, string order] => await EngineRun.RunAsync(order),
    ["engines", .. string[] options] => EngineComparison.Run(options),
    ["reads"] => await DeepReads.RunAsync(depth: 32),
    ["reads", string text] when int.TryParse(text, out int depth) && depth > 0 => await DeepReads.RunAsync(depth),
    ["cold"] => await HotReads.RunAsync(),
    _ => Usage(),
};

static int Usage()
{
    Console.Error.WriteLine(EngineOptions.Usage);
    Console.Error.WriteLine("reads [DEPTH]   multi-key reads with direct I/O, beside RocksDB and fio, in the temporary directory");
    Console.Error.WriteLine("cold            reads of hot keys on a node with and without cold storage");
    return 2;
}
