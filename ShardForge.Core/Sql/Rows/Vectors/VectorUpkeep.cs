using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Transactions;
using ShardForge.Transactions.Staging;

namespace ShardForge.Sql.Rows.Vectors;

/// <summary>Moves the rows that writers have noted into the lists of their vector indexes, a transaction at a time. Thread-safe.</summary>
/// <remarks>
/// The work starts on the node that has committed enough notes, or whose queries keep meeting some, so an idle index costs nothing and a
/// crash leaves nothing to recover. Queries read noted rows directly, so only their speed depends on it. Every transaction locks and
/// writes the index's totals, so those of different nodes run one after the other.
/// </remarks>
internal sealed class VectorUpkeep(StoreClient client, CatalogReader catalogs)
{
    public const string TaskName = "vector index upkeep";

    /// <summary>The number of notes that is worth a transaction.</summary>
    public const int NotesMin = 32;

    // A session that brings the backlog to this many notes waits for the upkeep, or writers could outrun it.
    private const int BacklogMax = 512;
    private const int NotesPerCommit = 2_048, NotesAtOnce = 64, BytesMax = 32 * 1024 * 1024, TablesMax = 4_096;

    private static readonly TimeSpan s_pauseAfterFailure = TimeSpan.FromSeconds(2);

    // Beside another session's bulk load, small transactions are only slowed to this pace, which the upkeep can outrun.
    private static readonly TimeSpan s_timePerNote = TimeSpan.FromMilliseconds(2);

    private readonly TransactionContext _context = client.Context;
    private readonly Lock _gate = new();
    private readonly Dictionary<(DatabaseId, long), Backlog> _tables = [];
    private readonly Queue<Backlog> _due = [];
    private bool _isRunning;

    /// <summary>Counts the notes of a transaction that has committed, and waits while the backlog is long. It never fails.</summary>
    public async ValueTask FollowAsync(TransactionStore store, CancellationToken cancellationToken)
    {
        Task caughtUp = Task.WhenAll(store.VectorNotes!.Select(each => Count(store.Database, each.Key, each.Value, isWriter: true)));
        await caughtUp.WaitAsync(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    /// <summary>Adds to a table's backlog, and starts the work if it is due.</summary>
    /// <returns>What the writer of the notes has to wait for if the backlog is long, and otherwise a completed task.</returns>
    public Task Count(DatabaseId database, long table, long notes, bool isWriter = false)
    {
        Task caughtUp;
        lock (_gate)
        {
            if (_tables.Count >= TablesMax)
                _tables.Clear();
            if (!_tables.TryGetValue((database, table), out Backlog? backlog))
                _tables[(database, table)] = backlog = new Backlog(database, table);
            backlog.Notes += notes;
            if (backlog.CaughtUp is null)
            {
                bool isPaused = backlog.FailedAt is { } at && _context.TimeProvider.GetElapsedTime(at) < s_pauseAfterFailure;
                if (backlog.Notes < NotesMin || isPaused)
                    return Task.CompletedTask;
                backlog.CaughtUp = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
                _due.Enqueue(backlog);
            }

            caughtUp = backlog.Notes < BacklogMax ? Task.CompletedTask : backlog.CaughtUp.Task;
            if (isWriter && notes < BacklogMax && !caughtUp.IsCompleted)
                caughtUp = Task.WhenAny(caughtUp, Task.Delay(backlog.Pace(notes * s_timePerNote), _context.Stopping));
            if (_isRunning)
                return caughtUp;
            _isRunning = true;
        }

        _context.Background.Track(RunAsync());
        return caughtUp;
    }

    /// <summary>Moves all notes of an index that is being built, whose keys no other transaction knows.</summary>
    /// <param name="layout">The index.</param>
    /// <param name="builder">The transaction that builds it. The lists get the rows as that sees them.</param>
    /// <param name="cancellationToken">Cancels the work.</param>
    public async Task FillAsync(VectorLayout layout, ClientTransaction builder, CancellationToken cancellationToken)
    {
        for (bool hasMore = true; hasMore;)
        {
            builder.CheckInTime();
            (_, hasMore) = await client.RunSystemTransactionAsync(
                (transaction, cancellation) => MoveAsync(layout, transaction, builder.Writes.View, cancellation),
                SystemTransactions.Options, cancellationToken).ConfigureAwait(false);
        }
    }

    // The tables take turns, so that a large load into one does not hold up the others.
    private async Task RunAsync()
    {
        RoundTripCounter.Leave();
        await ThreadPoolYield.Wait();
        while (TakeDue() is var (backlog, known))
        {
            try
            {
                (int moved, bool hasMore) = await MoveAsync(backlog).ConfigureAwait(false);
                _context.Tasks.NoteSuccess(TaskName);
                Finish(backlog, hasMore ? moved : known, hasMore, failedAt: null);
            }
            catch (Exception error)
            {
                // The notes remain, and later writes or queries start another attempt.
                if (!_context.Stopping.IsCancellationRequested)
                    _context.Tasks.NoteFailure(TaskName, error);
                Finish(backlog, done: 0, hasMore: false, _context.TimeProvider.GetTimestamp());
            }
        }
    }

    private (Backlog Backlog, long Notes)? TakeDue()
    {
        lock (_gate)
            return (_isRunning = _due.TryDequeue(out Backlog? next)) ? (next!, next!.Notes) : null;
    }

    private void Finish(Backlog backlog, long done, bool hasMore, long? failedAt)
    {
        TaskCompletionSource? caughtUp = null;
        lock (_gate)
        {
            (backlog.Notes, backlog.FailedAt) = (Math.Max(backlog.Notes - done, 0), failedAt);
            if (!hasMore || backlog.Notes == 0)
                (caughtUp, backlog.CaughtUp, backlog.PacedUntil) = (backlog.CaughtUp, null, default);
            if (hasMore || (backlog.Notes >= NotesMin && failedAt is null))
            {
                backlog.CaughtUp ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
                _due.Enqueue(backlog);
            }
        }

        caughtUp?.SetResult();
    }

    /// <summary>Runs one transaction for each vector index of a table.</summary>
    private async Task<(int Moved, bool HasMore)> MoveAsync(Backlog backlog)
    {
        CatalogImage cluster = await catalogs.ReadLatestAsync(client, _context.Stopping).ConfigureAwait(false);
        Table? table = cluster.Databases.Find(backlog.Database) is null ? null
            : (backlog.Database.IsDefault ? cluster : catalogs.Of(cluster, backlog.Database)).FindTable(backlog.Table);
        (int moved, bool hasMore) = (0, false);
        foreach (VectorLayout layout in table?.Storage.VectorIndexes ?? [])
        {
            (int count, bool isCut) = await client.RunSystemTransactionAsync(
                (transaction, cancellation) => MoveAsync(layout, transaction, OwnWrites.None, cancellation), SystemTransactions.Options,
                _context.Stopping).ConfigureAwait(false);
            (moved, hasMore) = (moved + count, hasMore || isCut);
        }

        return (moved, hasMore);
    }

    private async Task<(int Moved, bool HasMore)> MoveAsync(
        VectorLayout layout, ClientTransaction transaction, OwnWrites own, CancellationToken cancellationToken)
    {
        // Queries also count notes that are not committed, or that only their old snapshots have. That must not cost a write.
        if ((await ReadNotesAsync(count: 1).ConfigureAwait(false)).Length == 0)
            return (0, false);

        // Taking the lock moves the snapshot past the last holder's commit.
        await transaction.GetForUpdateAsync([layout.TotalsKey], cancellationToken).ConfigureAwait(false);
        byte[][] notes = await ReadNotesAsync(NotesPerCommit).ConfigureAwait(false);
        VectorStore store = new(layout, Snapshot(), cancellationToken);
        VectorTotals totals = await store.ReadTotalsAsync().ConfigureAwait(false);
        totals = totals with { Version = Math.Max(totals.Version + 1, (long)transaction.Start.Value) };
        VectorTree tree = new(store, layout.Metric, totals);
        long bytesMax = Math.Min(Math.Min(BytesMax, _context.Limits.TransactionBytesMax / 2), _context.Memory.BytesMax / 8);
        using MemoryAccount.Reservation memory = _context.IndexBuildMemory.Reserve();
        int moved = 0;
        foreach (byte[][] some in notes.Chunk(NotesAtOnce))
        {
            await tree.UpdateAsync([.. some.Select(key => layout.MemberOfNote(key)).Distinct(ByteOrder.Instance)]).ConfigureAwait(false);
            store.Writes.AddRange(some.Select(static key => new StoredEntry(key, Value: null)));
            moved += some.Length;
            long bytes = tree.Bytes + (4L * moved * notes[0].Length);
            if (!memory.Resize(bytes) || bytes > bytesMax)
                break;
            await ThreadPoolYield.AsLongWork(LongWork.Background);
        }

        tree.Save();
        store.Writes.ForEach(write => transaction.PutOwned(write.Key, write.Value));
        return (moved, moved < notes.Length || moved == NotesPerCommit);

        RowSnapshot Snapshot() => new(_context.Reads, transaction.Start, own);

        ValueTask<byte[][]> ReadNotesAsync(int count) => _context.Reads
            .ScanAsync(layout.Notes, transaction.Start, OwnWrites.None, new ScanOptions { Limit = count }, cancellationToken)
            .Select(static note => note.Key).ToArrayAsync(cancellationToken);
    }

    /// <summary>The notes that this node knows a table to have. All members are guarded by the gate.</summary>
    private sealed class Backlog(DatabaseId database, long table)
    {
        public DatabaseId Database => database;

        public long Table => table;

        public long Notes { get; set; }

        /// <summary>Null unless the table is due or being worked on.</summary>
        public TaskCompletionSource? CaughtUp { get; set; }

        public long? FailedAt { get; set; }

        /// <summary>The time on the stopwatch at which the last small writer may go on.</summary>
        public TimeSpan PacedUntil { get; set; }

        /// <summary>Queues a small writer behind the others, and returns how long it waits.</summary>
        public TimeSpan Pace(TimeSpan share)
        {
            TimeSpan now = Stopwatch.GetElapsedTime(0);
            return (PacedUntil = (PacedUntil > now ? PacedUntil : now) + share) - now;
        }
    }
}
