using ShardForge.Common;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgCatalog.Relations;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Session;
using ShardForge.Transactions;

namespace ShardForge.Sql.PgWire.Streaming;

/// <summary>Follows the tables of some publications through all DDL, and sends each commit after a timestamp (R172).</summary>
/// <remarks>As in the feed of one table, a commit is decoded with the catalog at its own timestamp (R140).</remarks>
internal sealed class SlotDecoder(
    SqlSession session, OutputOptions options, SlotStream stream, Timestamp after, CancellationToken cancellationToken)
{
    private const int RowsAtOnce = 2_048;

    private static readonly WatchOptions s_options = new() { ProgressInterval = TimeSpan.FromMilliseconds(250) };
    private static readonly TimeSpan s_retryPause = TimeSpan.FromMilliseconds(200), s_recent = TimeSpan.FromSeconds(1);

    // A round of the feed costs the same for one commit as for many, so the commits of this time share one.
    private static readonly TimeSpan s_roundPause = TimeSpan.FromMilliseconds(25);

    private readonly StoreClient _client = session.Engine.Client;
    private readonly CommitSender _sender = new(session, stream, options, cancellationToken);

    // The feed begins a little early, because the positions of the first changes depend on the commit before them. It looks
    // no further back than the slot's hold has ever reached, so that all streams see the same commits.
    private Timestamp _position = Timestamp.Later(ReplicationSlot.ReachBefore(after.Next), stream.Slot.First).Previous;
    private PublishedTables _tables = null!;

    /// <exception cref="Syntax.SqlException">42704: a publication does not exist.</exception>
    public async Task OpenAsync() => _tables = await ReadTablesAsync(after).ConfigureAwait(false);

    /// <summary>Sends commits until it is cancelled or fails.</summary>
    public async Task RunAsync()
    {
        RowFeed? feed = null, earlier = null;
        TimeProvider time = _client.Context.TimeProvider;
        try
        {
            while (true)
            {
                try
                {
                    feed ??= OpenFeed(_tables);
                    RowCommit commit = await feed.NextAsync(cancellationToken).ConfigureAwait(false);
                    await new ThreadPoolYield(waits: EventLoop.Current is not null);

                    // The earlier feed has kept the shards buffering, which saves the new one a scan of all tables.
                    await CloseAsync(Interlocked.Exchange(ref earlier, null)).ConfigureAwait(false);
                    if (commit.At > after && !await SendAsync(feed, commit).ConfigureAwait(false))
                        (earlier, feed) = (feed, null);
                    if (!commit.Set.IsProgress)
                        stream.Output.Positions.Pass(commit.At);
                    _position = commit.At;
                    if (feed?.HasMore == true || commit.At <= after)
                        continue;
                    bool isRecent = _client.Context.Timestamps.LastKnown.Time - commit.At.Time < s_recent;
                    await stream.FlushAsync(isCaughtUp: isRecent).ConfigureAwait(false);
                    if (isRecent && feed is not null && commit is { Set.IsProgress: false, Rows: not null })
                        await Task.Delay(s_roundPause, time, cancellationToken).ConfigureAwait(false);
                }
                catch (HistoryGoneException) when (_position < after)
                {
                    await CloseAsync(Interlocked.Exchange(ref feed, null)).ConfigureAwait(false);
                    _position = after;
                }
                catch (ShardForgeException error) when (error.IsTransient && !stream.Output.IsInTransaction)
                {
                    // A transaction cannot begin twice, so after its Begin the consumer has to reconnect instead.
                    await CloseAsync(Interlocked.Exchange(ref feed, null)).ConfigureAwait(false);
                    await stream.FlushAsync().ConfigureAwait(false);
                    await Task.Delay(s_retryPause, time, cancellationToken).ConfigureAwait(false);
                }
            }
        }
        catch (Exception error) when (error is not (OperationCanceledException or IOException) && !stream.Output.IsInTransaction)
        {
            // The commits before the one that cannot be sent are still the consumer's.
            await stream.FlushAsync().ConfigureAwait(false);
            throw;
        }
        finally
        {
            await CloseAsync(feed).ConfigureAwait(false);
            await CloseAsync(earlier).ConfigureAwait(false);
        }
    }

    private static ValueTask CloseAsync(RowFeed? feed) => feed is null ? default : feed.DisposeAsync();

    private RowFeed OpenFeed(PublishedTables tables) =>
        new(_client, tables.ListRanges(), new FeedPosition(_position), s_options, RowsAtOnce, cancellationToken)
        {
            IsWanted = key => tables.Find(key) is not null,
            Journals = tables.Journals,

            // Several updates are put in order by the old values of their unique columns (R173).
            IgnoresOld = (key, isOnly) => _tables.Find(key) is { IsFoundByKey: true } table && (isOnly || table.Constraints is []),
        };

    /// <returns>False if the feed has to continue on other ranges.</returns>
    private async ValueTask<bool> SendAsync(RowFeed feed, RowCommit commit)
    {
        cancellationToken.ThrowIfCancellationRequested();
        PublishedTables before = _tables, now = commit.ChangesCatalog ? await ReadTablesAsync(commit.At).ConfigureAwait(false) : before;
        bool keepsRanges = now == before || now.HasRangesOf(before);
        PublishedCommit published = new(commit, before, now);
        if (keepsRanges && commit.Rows is { } rows)
            published.AddHeld(rows);
        else
            await published.AddAsync(new CommitContents(_client, feed, commit, cancellationToken)).ConfigureAwait(false);
        await _sender.SendAsync(published).ConfigureAwait(false);
        stream.Reach(commit.At, isCommit: stream.Output.Close());
        _tables = now;
        return keepsRanges;
    }

    // A publication that is created after the slot, or dropped and created again, has no tables meanwhile.
    private async Task<PublishedTables> ReadTablesAsync(Timestamp at)
    {
        CatalogImage catalog = await session.Engine.Catalogs.ReadAtAsync(_client, at, cancellationToken).ConfigureAwait(false)
            ?? throw DatabaseImage.Missing(session.DatabaseName);
        Publication[] found = [.. catalog.Defined.Publications.Where(each => options.Publications.Contains(each.Name))];
        foreach (string missing in options.Publications.Except(found.Select(static each => each.Name)))
        {
            CatalogImage latest = await session.Engine.Catalogs.ReadLatestAsync(_client, cancellationToken).ConfigureAwait(false);
            PublicationRelations.Get(latest, missing);
        }

        return new PublishedTables(catalog, found);
    }
}
