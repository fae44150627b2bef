using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Databases;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Node;

/// <summary>Gives small databases a cell of their own before a home that they share is cut (R281). One caller at a time.</summary>
/// <remarks>
/// Version 0.6 gave all databases of a shard the same home. Each gets a cell of that shard, so no row leaves it, and transactions stay
/// in one shard during the rewrite. A database that shares a cell goes wherever a new one would.
/// </remarks>
internal sealed class HomeNarrowing(NodeCore core, SqlEngine sql)
{
    public const string JobName = "move of a database";

    /// <summary>A database is small if this many fit into a shard.</summary>
    private const int SmallPerShard = 4;

    private const int FailuresMax = 16;

    private static readonly TimeSpan s_retryPause = TimeSpan.FromSeconds(20);

    private long _failedAt;
    private int _failures;

    /// <summary>Moves the small databases out of some homes, and finishes the moves out of them that were interrupted.</summary>
    /// <param name="homes">The homes that are in the way of a cut.</param>
    /// <param name="bytesMax">The size above which a shard is split.</param>
    /// <param name="isForSize">Whether the cut cannot be done without, so that even a cell that is shared as much is better.</param>
    /// <returns>True if the cut should wait, because a database has moved or will be tried again.</returns>
    public async Task<bool> MakeWayAsync(IReadOnlyCollection<SlotRange> homes, long bytesMax, bool isForSize)
    {
        if (_failures > 0 && Stopwatch.GetElapsedTime(_failedAt) < s_retryPause)
            return true;
        (bool hasMoved, bool hasFailed) = (false, false);
        try
        {
            foreach (DatabaseId database in await ChooseAsync(homes, bytesMax / SmallPerShard).ConfigureAwait(false))
            {
                try
                {
                    hasMoved |= await MoveAsync(database, homes, isForSize).ConfigureAwait(false);
                }
                catch (SqlException)
                {
                    // The job has the error, which is usually a lock that a long transaction holds.
                    hasFailed = true;
                }
            }
        }
        catch (Exception error) when (error is SqlException || RecurringTask.IsOutage(error))
        {
            hasFailed = true;
        }

        // A database that cannot be moved must not let its shard grow without a limit.
        (_failures, _failedAt) = (hasFailed && _failures < FailuresMax ? _failures + 1 : 0, Stopwatch.GetTimestamp());
        return hasMoved || _failures > 0;
    }

    private async Task<DatabaseId[]> ChooseAsync(IReadOnlyCollection<SlotRange> homes, long smallBytes)
    {
        CatalogImage catalog = await sql.Catalogs.ReadLatestAsync(sql.Client, core.Stopping).ConfigureAwait(false);
        IEnumerable<DatabaseEntry> begun = catalog.Databases.All.Where(each => each.FormerHome is { } former && homes.Contains(former));

        // A session of the move would keep a template from being copied.
        (DatabaseEntry Database, SlotRange Home)[] all = [.. Homes.InUse(catalog, core.Metadata.State.Shards.Count)];
        (DatabaseEntry Database, SlotRange Home)[] inTheWay = Array.FindAll(all, each => homes.Contains(each.Home)
            && each.Database is { FormerHome: null, AllowsConnections: true, IsTemplate: false }
            && (HomeCells.IsWide(each.Home) || each.Home.Contains(Slot.OfCatalog)
                || all.Count(other => other.Home.Overlaps(each.Home)) > 1));
        if (inTheWay.Length == 0)
            return [.. begun.Select(static each => each.Id)];
        RelationSizes sizes = await sql.Monitor.Cluster.GetSizesAsync(core.Stopping).ConfigureAwait(false)
            ?? throw new ShardUnavailableException("A shard did not tell the sizes of its tables. Nothing was moved.");
        return
        [
            .. begun.Select(static each => each.Id),
            .. from each in inTheWay
               let bytes = sql.Catalogs.Of(catalog, each.Database.Id).Tables
                   .Sum(table => sizes.RowsOf(table).Bytes + sizes.IndexBytesOf(table))
               where bytes <= smallBytes
               orderby bytes
               select each.Database.Id,
        ];
    }

    private async Task<bool> MoveAsync(DatabaseId id, IReadOnlyCollection<SlotRange> homes, bool isForSize)
    {
        CatalogImage catalog = await sql.Catalogs.ReadLatestAsync(sql.Client, core.Stopping).ConfigureAwait(false);
        if (catalog.Databases.Find(id) is not { } database || Homes.Of(catalog, database) is not { } home)
            return false;
        SlotRange? cell = database.FormerHome is not null ? home
            : homes.Contains(home) ? sql.Homes.FindNarrower(catalog, database.Id, home, mustLeave: isForSize) : null;
        string name = id.IsDefault ? sql.ClusterName : database.Name;
        return cell is { } target && await core.Tasks.RunAsync(JobName, name, shard: null, async _ =>
        {
            await DatabaseMove.NarrowAsync(sql.For(database), name, database.FormerHome ?? home, target, core.Stopping)
                .ConfigureAwait(false);
            return true;
        }).ConfigureAwait(false);
    }
}
