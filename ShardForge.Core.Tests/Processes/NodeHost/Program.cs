using ShardForge;
using ShardForge.Network;
using ShardForge.Node;
using ShardForge.Testing;
using ShardForge.Testing.Network;
using ShardForge.Tests.Processes;

// One node in a process of its own, driven over standard input, for tests that kill it. See NodeSession for the lines.
try
{
    if (args[0] == "storage")
    {
        await StorageSession.RunAsync(args);
        return 0;
    }

    if (args[0] == "blocking")
        return await BlockingSession.RunAsync(args);
    if (args[0] == "reading")
        return await ReadingSession.RunAsync(args);
    if (args[0] == "computing")
        return await ComputingSession.RunLoopsAsync(args);
    if (args[0] == "statement")
        return await ComputingSession.RunStatementAsync(args);
    if (args[0] == "cold")
        return await ColdSession.RunAsync(args);
    if (args[0] == "silent")
        return await SilentStoreSession.RunAsync(args);
    if (args[0] == "service")
        return await ServiceSession.RunAsync(args);
    if (args[0] == "descriptors")
        return await DescriptorSession.RunAsync(args);

    HeapFiller.ReportCrashes();
    NodeArguments arguments = NodeArguments.Parse(args);
    ProcessPause? links = Environment.GetEnvironmentVariable("NODEHOST_PARTITIONS") is null ? null : new();
    NodeEnvironment environment = new() { Transport = links is null ? null : new PausableTransport(new TcpTransport(), links) };
    await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(arguments.ToConfig(), environment, CancellationToken.None);
    await using NodeSession session = new(node, Console.Out) { Links = links };
    await session.RunAsync(Console.In);
    return 0;
}
catch (Exception error) when (error is not OperationCanceledException)
{
    await Console.Error.WriteLineAsync(error.ToString());
    return 1;
}
