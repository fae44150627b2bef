using Microsoft.Extensions.Logging;
using ShardForge.Transactions;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>Rolls back the schema change jobs whose nodes have stopped sending heartbeats.</summary>
/// <remarks>
/// The statement is never run again here (R74). Its client has seen the connection fail and will retry, so <c>alter table t alter price
/// type bigint using price * 100</c> would be applied twice.
/// </remarks>
internal sealed partial class JobRecovery(SchemaChangeService service, ILogger logger)
{
    public const string TaskName = "schema change recovery";

    private const int SilentRoundsMax = 6;

    private readonly CancellationToken _stopping = service.Client.Context.Stopping;
    private readonly ShardChanges _changes = service.WatchSystemTables();
    private Dictionary<JobRow, int> _seen = [];

    // Jobs cannot write their heartbeats during an outage either, so after a failure the missed heartbeats are counted from zero again.
    public Task RunAsync() => service.Client.Context.Tasks.RepeatAsync(
        new(TaskName, () => service.Round, RunRoundAsync) { OnFailure = _ => _seen.Clear() }, _stopping);

    private async Task RunRoundAsync()
    {
        List<JobRow> jobs = _changes.IsSettled(out ShardPosition? position) || !service.LeadsCatalogShard ? []
            : await JobRows.ReadAllAsync(service.Client, _stopping).ToListAsync(_stopping).ConfigureAwait(false);
        if (jobs.Count == 0)
            _changes.Settle(position);
        _seen = jobs.ToDictionary(static job => job, job => _seen.GetValueOrDefault(job) + 1);
        foreach (JobRow job in jobs.Where(job => _seen[job] > SilentRoundsMax))
        {
            if (await service.EndJobAsync(job.Id).ConfigureAwait(false))
                LogRolledBack(logger, job.Id);
        }
    }

    [LoggerMessage(EventId = 10101, Level = LogLevel.Warning,
        Message = "Schema change {Job}: its node has stopped responding, so it is rolled back")]
    private static partial void LogRolledBack(ILogger logger, Guid job);
}
