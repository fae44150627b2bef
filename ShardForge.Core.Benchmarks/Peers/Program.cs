using ShardForge.Benchmarks.Peers.Engines;

// Compares the LSM engine with other storage engines on the same data and workloads. See docs/reference/benchmarks.md.
return args switch
{
    [EngineRun.Argument, string order] => await EngineRun.RunAsync(order),
    ["engines", .. string[] options] => EngineComparison.Run(options),
    _ => Usage(),
};

static int Usage()
{
    Console.Error.WriteLine(EngineOptions.Usage);
    return 2;
}
