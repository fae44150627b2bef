using Microsoft.Extensions.Logging;
using ShardForge.Sql.Language;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>Ends the jobs of nodes that have fallen silent, and runs their statements here where they ran alone.</summary>
/// <remarks>The statement starts over in new key ranges: the silent node may still be writing to the old ones.</remarks>
internal sealed partial class JobRecovery(SqlEngine engine, ILogger logger)
{
    private const int SilentRoundsMax = 6;

    private readonly SchemaChangeService _service = engine.SchemaChanges;
    private readonly CancellationToken _stopping = engine.Client.Context.Stopping;
    private Dictionary<(Guid Job, long Beat), int> _seen = [];

    public async Task RunAsync()
    {
        while (!_stopping.IsCancellationRequested)
        {
            try
            {
                await Task.Delay(_service.Round, _stopping).ConfigureAwait(false);
                List<JobRow> jobs = !_service.IsOnDuty ? []
                    : await JobRows.ReadAllAsync(engine.Client, _stopping).ToListAsync(_stopping).ConfigureAwait(false);
                _seen = jobs.ToDictionary(static job => (job.Id, job.Beat), job => _seen.GetValueOrDefault((job.Id, job.Beat)) + 1);
                foreach (JobRow job in jobs.Where(job => _seen[(job.Id, job.Beat)] > SilentRoundsMax))
                    await TakeOverAsync(job).ConfigureAwait(false);
            }
            catch (Exception error) when (SchemaChangeService.IsOfOutage(error))
            {
                // Nobody could beat meanwhile.
                _seen.Clear();
            }
        }
    }

    private async Task TakeOverAsync(JobRow silent)
    {
        SchemaJob job = new(_service) { Statement = silent.Statement?.Cluster == _service.ClusterId ? silent.Statement : null };
        if (!await job.StartAsync(silent.Id, _stopping).ConfigureAwait(false))
            return;
        LogTakenOver(logger, silent.Id, job.Statement is null ? "given up" : "run again here");
        if (job.Statement is not { } statement)
        {
            await job.EndAsync().ConfigureAwait(false);
            return;
        }

        try
        {
            using SqlSession session = new(engine) { ResumedJob = job };
            session.Settings.Values = session.Settings.Values.SetItems(
                statement.Settings.Chunk(2).Select(static pair => KeyValuePair.Create(pair[0], pair[1])));
            using ScriptRun script = session.Start(
                statement.Text, [], parameterNames: null, isFirstOfBatch: true, isLastOfBatch: true, _stopping);
            await script.NextAsync().ConfigureAwait(false);
        }
        catch (SqlException error)
        {
            LogNotApplied(logger, silent.Id, error.SqlState);
        }
        finally
        {
            await job.EndAsync().ConfigureAwait(false);
        }
    }

    [LoggerMessage(EventId = 10101, Level = LogLevel.Warning, Message = "Schema change {Job}: its node is silent, so it is {Outcome}")]
    private static partial void LogTakenOver(ILogger logger, Guid job, string outcome);

    [LoggerMessage(EventId = 10102, Level = LogLevel.Warning, Message = "Schema change {Job}: the new run ended with SQLSTATE {State}")]
    private static partial void LogNotApplied(ILogger logger, Guid job, string state);
}
