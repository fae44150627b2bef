using System.Globalization;
using System.Text.Json.Serialization.Metadata;
using Microsoft.AspNetCore.Http;
using ShardForge.Admin;

namespace ShardForge.WebConsole;

/// <summary>Answers the pages' questions. Each part of a page asks on its own, so one that needs a majority holds up no other.</summary>
internal sealed class ConsoleQueries(
    Func<IClusterAdmin> admin, ShardForgeConsoleOptions options, MetricHistory history, TimeProvider time)
{
    private const int LimitSeconds = 10;

    public Task<IResult> GetAsync(HttpContext context, string name)
    {
        ConsoleJson json = ConsoleJson.Default;
        bool isBrief = Number("brief") == 1;
        return name switch
        {
            "user" => Answer(json.ConsoleUser, _ => Task.FromResult(new ConsoleUser(ConsoleAccess.UserOf(context), options.AllowActions,
                options.ShowData, options.ShowData ? options.SqlRole?.Invoke(context) : null, RequestToken.Issue(context)))),
            "status" => Answer(json.ConsoleStatus, async token =>
                ConsoleStatus.Of(await admin().GetStatusAsync(token).ConfigureAwait(false), withShards: Number("shards") == 1)),
            "metrics" => Answer(json.MetricGraphs, _ =>
                Task.FromResult(history.Read(TimeSpan.FromMinutes(Math.Clamp(Number("minutes"), 10, 60)), Number("nodes") == 1))),
            "databases" => Answer(json.IReadOnlyListDatabaseOverview, token => admin().GetDatabasesAsync(token)),
            "tables" => Answer(json.TablePage, async token =>
                TablePage.Of(await GetTablesAsync(token).ConfigureAwait(false), Text("search"), Text("sort"), Number("skip"))),
            "table" => Answer(json.TableDefinition, async token => await TableDefinition.ReadAsync(admin(), Text("database"),
                (await GetTablesAsync(token).ConfigureAwait(false)).FirstOrDefault(IsAskedFor)
                    ?? throw new InvalidOperationException($"There is no table {Text("schema")}.{Text("name")}."),
                token).ConfigureAwait(false)),
            "keys" when !options.ShowData => Task.FromResult(ConsoleAccess.Forbid("Keys are shown only with the option ShowData.")),
            "keys" => Answer(json.KeyPage, token => KeyPage.ReadAsync(admin(), Text("prefix"), Text("from"), token)),
            "settings" => Answer(json.IReadOnlyListSettingValue, token => admin().GetSettingsAsync(token)),
            "changes" => Answer(json.IReadOnlyListSettingChange, async token =>
                [.. (await admin().GetSettingHistoryAsync(name: null, token).ConfigureAwait(false)).Take(ConsolePages.ChangesShown)]),
            "archives" => Answer(json.IReadOnlyListArchiveStatus, token => admin().GetArchivesAsync(token)),
            "tasks" => Answer(json.ClusterListingBackgroundTaskStatus, async token =>
                ShownLists.OfTasks(await admin().GetTasksAsync(token).ConfigureAwait(false))),
            "backups" => Answer(json.BackupOverview, async token =>
                ShownLists.OfBackups(await admin().GetBackupsAsync(token).ConfigureAwait(false))),
            "events" => Answer(json.ClusterListingClusterEvent, token => admin().GetEventsAsync(ShownLists.TextsMax, token)),
            "statements" => Answer(json.ClusterListingStatementOverview, token => admin().GetStatementsAsync(ShownLists.TextsMax, token)),
            "sessions" when isBrief => Answer(json.ClusterListingSessionOverview, async token =>
                ShownLists.OfBlocked(await admin().GetSessionsAsync(token).ConfigureAwait(false), time.GetUtcNow())),
            "sessions" => Answer(json.ClusterListingSessionOverview, async token =>
                ShownLists.OfSessions(await admin().GetSessionsAsync(token).ConfigureAwait(false), options.ShowData)),
            "slow" => Answer(json.ClusterListingSlowStatement, async token =>
                ShownLists.OfSlow(await admin().GetSlowStatementsAsync(token).ConfigureAwait(false), isBrief, options.ShowData)),
            _ => Task.FromResult(Results.NotFound()),
        };

        string Text(string key) => context.Request.Query[key].ToString();

        Task<IReadOnlyList<TableOverview>> GetTablesAsync(CancellationToken token) => admin().GetTablesAsync(Text("database"), token);

        bool IsAskedFor(TableOverview table) => table.Schema == Text("schema") && table.Name == Text("name");

        int Number(string key) => int.TryParse(Text(key), NumberStyles.None, CultureInfo.InvariantCulture, out int number) ? number : 0;

        Task<IResult> Answer<T>(JsonTypeInfo<T> type, Func<CancellationToken, Task<T>> read) => ConsoleAnswer.RunAsync(
            context, TimeSpan.FromSeconds(LimitSeconds), $"The cluster did not answer within {LimitSeconds} seconds.", type, read);
    }
}

/// <summary>The console's user, with what that user may do, and the antiforgery token.</summary>
internal sealed record ConsoleUser(string Name, bool AllowActions, bool ShowData, string? SqlRole, string Token);

/// <summary>The cluster's overview with counts of its shards. The shards themselves are sent only to the page that lists them.</summary>
internal sealed record ConsoleStatus(ClusterOverview Overview, int Shards, int Leaderless, int UnderReplicated)
{
    public static ConsoleStatus Of(ClusterOverview all, bool withShards)
    {
        HashSet<string> connected = [.. all.Nodes.Where(static node => node.IsConnected).Select(static node => node.Id)];
        return new(all with { Shards = withShards ? all.Shards : [] }, all.Shards.Count,
            all.Shards.Count(static shard => shard.Leader is null),
            all.Shards.Count(shard => shard.Replicas.Any(replica => replica.Fault is not null || !connected.Contains(replica.Node))));
    }
}
