using Microsoft.Extensions.Logging;
using ShardForge.Node.Services;
using ShardForge.Sql;

namespace ShardForge.Hosting.Tables;

/// <summary>Applies the changes of a table to its cache on this copy.</summary>
internal sealed partial class TableCacheService(IServiceProvider provider, string table, TableCacheOptions options, CacheContents contents)
    : TableFollower(provider, $"cache of {table}", isElected: false, table, options.Database)
{
    private CacheContents Contents { get; } = contents;

    // An idle feed has to show that it is current well before the values count as stale.
    protected override WatchOptions Watching { get; } = new()
    {
        ProgressInterval = TimeSpan.FromTicks(Math.Min(TimeSpan.TicksPerSecond, options.MaxStaleness.Ticks / 4)),
        Demand = contents.Demand,
    };

    protected override Task RunAsync(ServiceEntry entry, CancellationToken ended) => FollowAsync(from: null, entry, ended);

    protected override Task HandleAsync(TableChangeSet set, ServiceEntry entry, CancellationToken ended)
    {
        if (Contents.Apply(set, Node.Node.Timestamps.LastKnown) is { } whyNot)
            LogBypassed(Logger, Node.NodeId, entry.Name, whyNot);
        return Task.CompletedTask;
    }

    protected override void OnInterrupted() => Contents.Suspend();

    [LoggerMessage(EventId = 1204, Level = LogLevel.Warning,
        Message = "Node {Node}: the {Service} loads every value, because keys cannot be matched with the table's rows: {Reason}")]
    private static partial void LogBypassed(ILogger logger, string node, string service, string reason);
}
