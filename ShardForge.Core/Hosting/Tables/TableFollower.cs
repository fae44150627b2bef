using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using ShardForge.Hosting.Connections;
using ShardForge.Node.Services;
using ShardForge.Sql;
using ShardForge.Sql.AdoNet.Feed;
using ShardForge.Sql.Syntax;

namespace ShardForge.Hosting.Tables;

/// <summary>Follows the changes of a table. It waits while the table or its database is missing.</summary>
internal abstract partial class TableFollower(IServiceProvider provider, string name, bool isElected, string table, string? database)
    : SupervisedService(provider, name, isElected)
{
    // A migration may need a moment to create the table, or to replace it.
    private static readonly TimeSpan s_look = TimeSpan.FromMilliseconds(250), s_quietWait = TimeSpan.FromSeconds(5);

    private string? _database;

    protected ShardForgeDataSource Source => _database is null ? Node.Sql : field ??= Node.Sql.ForDatabase(_database);

    protected virtual WatchOptions Watching => WatchOptions.Default;

    protected virtual int BatchSize => 1;

    public override Task StartAsync(CancellationToken cancellationToken)
    {
        // A test's own database takes the place of the one in the connection string.
        string? hosted = database is null ? Provider.GetService<HostedDatabase>()?.FindDatabaseOf(table) : null;
        _database = database ?? (Provider.GetRequiredService<ShardForgeCluster>().LentDatabase is null ? hosted : null);
        return base.StartAsync(cancellationToken);
    }

    /// <summary>Handles a set, which may be a progress mark.</summary>
    /// <exception cref="DatabaseRenamedException">The set was left out, because its database has lost its name.</exception>
    protected abstract Task HandleAsync(TableChangeSet set, ServiceEntry entry, CancellationToken ended);

    /// <summary>Called when the feed has ended, so that changes go unnoticed from now on.</summary>
    protected virtual void OnInterrupted()
    {
    }

    /// <summary>Handles all sets after a position, or a reset first if there is none. It ends only with an exception.</summary>
    protected async Task FollowAsync(TablePosition? from, ServiceEntry entry, CancellationToken ended)
    {
        TimeProvider time = Node.Services.Time;
        long? missingSince = null;
        for (bool isReported = false; ;)
        {
            if (await FollowWhileThereAsync().ConfigureAwait(false) is not { } missing)
                continue;

            // A database may get its name back, and the position then still holds.
            from = missing.SqlState == SqlState.UndefinedDatabase ? from : null;
            if (time.GetElapsedTime(missingSince ??= time.GetTimestamp()) >= s_quietWait)
            {
                string reason = missing.InnerException!.Message;
                entry.NoteWait(reason);
                if (!isReported)
                    LogWaits(Logger, Node.NodeId, entry.Name, reason);
                isReported = true;
            }

            await Task.Delay(s_look, time, ended).ConfigureAwait(false);

            async Task<ShardForgeSqlException?> FollowWhileThereAsync()
            {
                TableFeed feed = new(Source, table, from?.Position ?? FeedPosition.Now, Watching)
                {
                    Resets = true,
                    IsHosted = true,
                    Followed = from?.Table ?? 0,
                    Database = from?.Database,
                };
                try
                {
                    while (true)
                    {
                        TableChangeSet set;
                        try
                        {
                            set = await feed.NextBatchAsync(BatchSize, ended).ConfigureAwait(false);
                        }
                        catch (ShardForgeSqlException error) when (error.SqlState is SqlState.UndefinedTable or SqlState.UndefinedDatabase)
                        {
                            return error;
                        }

                        if (missingSince is not null)
                            entry.NoteWait(reason: null);
                        (missingSince, isReported) = (null, false);
                        await HandleAsync(set, entry, ended).ConfigureAwait(false);
                        from = TablePosition.Of(set);
                    }
                }
                catch (DatabaseRenamedException)
                {
                    return null;
                }
                finally
                {
                    OnInterrupted();
                    await feed.DisposeAsync().ConfigureAwait(false);
                }
            }
        }
    }

    [LoggerMessage(EventId = 1203, Level = LogLevel.Warning, Message = "Node {Node}: {Service} waits for its table: {Reason}")]
    private static partial void LogWaits(ILogger logger, string node, string service, string reason);
}
