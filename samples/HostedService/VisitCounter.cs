namespace ShardForge.Samples.HostedService;

/// <summary>Counts the starts of the process. The counter is atomic, so several processes can count at once.</summary>
internal sealed class VisitCounter(ShardForgeCluster db) : BackgroundService
{
    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        // The host starts without waiting for the node, so this service waits for it.
        await db.WaitUntilReadyAsync(stoppingToken);
        Console.WriteLine($"visit {await db.AddAsync("visits", 1, stoppingToken)}");
    }
}
