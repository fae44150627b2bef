using System.Collections.Concurrent;
using System.Diagnostics;
using Npgsql.Replication;
using NpgsqlTypes;
using ShardForge.Follow.Connections;

namespace ShardForge.Follow.Changes;

/// <summary>Reads the slot and applies its changes, in the background.</summary>
/// <remarks>
/// One transaction of the target has one or more whole transactions of the source, and the position after them. It takes as many as
/// arrived while the last one was applied, so a backlog goes in large batches and a lone change at once. A transaction that is larger
/// than a batch is written in parts, and commits at its end. The source is told a position only after that has committed.
/// </remarks>
internal sealed class ChangeStream : IAsyncDisposable
{
    private static readonly TimeSpan s_quiet = TimeSpan.FromMinutes(1), s_restMax = TimeSpan.FromSeconds(1);
    private readonly Dictionary<FollowedTable, long> _writtenAt = [];
    private readonly ChangeQueue _queue = new();
    private readonly CancellationTokenSource _aborting, _stopping = new();
    private readonly Lock _lock = new();
    private readonly ConcurrentQueue<Mark> _marks = [];
    private (NpgsqlLogSequenceNumber Position, TaskCompletionSource? Reached) _awaited;
    private NpgsqlLogSequenceNumber _position;
    private long _count;
    private Task _rested = Task.CompletedTask, _sequencesRested = Task.CompletedTask;

    /// <param name="attempt">The attempt, whose tables are all copied.</param>
    /// <param name="end">The position before which the stream ends, or null.</param>
    /// <param name="cancellationToken">Aborts the stream.</param>
    public ChangeStream(Attempt attempt, NpgsqlLogSequenceNumber? end, CancellationToken cancellationToken)
    {
        _aborting = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        Completion = RunAsync(attempt, end, _aborting.Token);
    }

    public Task Completion { get; }

    /// <summary>The number of changes that were applied.</summary>
    public long Count => Interlocked.Read(ref _count);

    /// <summary>Makes the target's position pass a mark, even if no transaction follows it.</summary>
    public void Pass(Mark mark) => _marks.Enqueue(mark);

    /// <summary>Completes when the target's position has passed a mark. Only one can be awaited at a time.</summary>
    public Task WaitForAsync(Mark mark)
    {
        Pass(mark);
        lock (_lock)
        {
            _awaited = (mark.Position, new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously));
            return _position >= mark.Position ? Task.CompletedTask : _awaited.Reached!.Task;
        }
    }

    /// <summary>Stops reading, and waits until no commit is under way.</summary>
    public async Task StopAsync()
    {
        await _stopping.CancelAsync();
        await Completion;
    }

    public async ValueTask DisposeAsync()
    {
        await _aborting.CancelAsync();
        await Completion.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _aborting.Dispose();
        _stopping.Dispose();
    }

    private async Task RunAsync(Attempt attempt, NpgsqlLogSequenceNumber? end, CancellationToken cancellationToken)
    {
        await using LogicalReplicationConnection connection =
            await attempt.Source.Endpoint.OpenReplicationAsync(attempt.ReaderLabel, cancellationToken);
        connection.SetReplicationStatus(attempt.State.Position!.Value);
        await Workers.RunAsync(
            [token => ReadAsync(attempt, connection, end, token), token => ApplyAsync(attempt, connection, token)], cancellationToken);
    }

    private async Task ReadAsync(
        Attempt attempt, LogicalReplicationConnection connection, NpgsqlLogSequenceNumber? end, CancellationToken cancellationToken)
    {
        using CancellationTokenSource reading = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, _stopping.Token);
        try
        {
            await new ChangeReader(attempt.State, attempt.Tables, _queue, _marks).RunAsync(connection, end, reading.Token);
        }
        catch (Exception error) when (error is not FollowException)
        {
            // Npgsql reports a server that shuts down in an orderly way as an unexpected message.
            if (!reading.IsCancellationRequested)
                throw ServerException.Of(attempt.Source.Endpoint, error, isBroken: true);
        }

        _queue.Complete();
    }

    private async Task ApplyAsync(Attempt attempt, LogicalReplicationConnection connection, CancellationToken cancellationToken)
    {
        await using Link target = await attempt.OpenWriterAsync(cancellationToken);
        await using Link source = await attempt.OpenReaderAsync(attempt.Source.Endpoint, cancellationToken);
        Dictionary<FollowedTable, TableChanges> batch = [];
        long weight = 0, written = 0;
        Commit? last = null;        // It is null inside a transaction of the source.
        bool isOpen = false;
        while (true)
        {
            if (last is not null && written + weight < ChangeQueue.WeightMax && !_queue.HasChanges)
                await _sequencesRested;
            Change? change = last is not null && written + weight >= ChangeQueue.WeightMax ? null : _queue.TryTake();
            if (change is null && last is not null)
            {
                // The sequences are read after the rows have arrived, so no committed row has a number beyond those that are noted.
                Task<SequenceValue[]> drawn = ReadSequencesAsync(attempt, source);
                await Task.WhenAll(WriteAsync(), drawn);
                await attempt.Sequences.NoteAsync(target, await drawn);
                FollowState state = attempt.State with { Position = last.End, AppliedUntil = last.Time };
                await state.CommitAsync(target);
                attempt.State = state;
                connection.SetReplicationStatus(last.End);
                Reach(last.End);
                (last, written, isOpen) = (null, 0, false);
                continue;
            }

            if (change is null && !await _queue.WaitAsync(cancellationToken))
                return;
            last = change as Commit;
            weight += change?.Weight ?? 0;
            if (change is RowChange row)
            {
                Interlocked.Increment(ref _count);
                if (!batch.TryGetValue(row.Table, out TableChanges? changes))
                    batch[row.Table] = changes = TableChanges.Of(row.Table);
                changes.Add(row.Old, row.New);

                // The margin lets a batch of small transactions end at a commit.
                if (weight >= ChangeQueue.WeightMax * 5L / 4)
                    await WriteAsync();
            }
            else if (change is Truncation { Tables.Length: > 0 } truncation)
            {
                Interlocked.Increment(ref _count);
                await WriteAsync();
                await TableCopy.ClearAsync(target, Array.ConvertAll(truncation.Tables, static table => table.Target));
            }
        }

        async Task WriteAsync()
        {
            // A migration's row in its history table must not arrive before its DDL, or the tool would skip it on the target. Such a
            // table is seldom written, so only then is the schema worth a look.
            if (batch.Keys.Any(table => !_writtenAt.TryGetValue(table, out long at) || Stopwatch.GetElapsedTime(at) > s_quiet))
                await CheckSchemaAsync(attempt, cancellationToken);
            foreach (FollowedTable table in batch.Keys)
                _writtenAt[table] = Stopwatch.GetTimestamp();
            if (!isOpen)
                await target.ExecuteAsync(Attempt.Begin);
            foreach (TableChanges changes in batch.Values)
                await changes.WriteAsync(target);
            batch.Clear();
            (written, weight, isOpen) = (written + weight, 0, true);
        }
    }

    // The source rests four times as long as a check has taken. Changes gather meanwhile, so one check serves many quiet tables.
    private async Task CheckSchemaAsync(Attempt attempt, CancellationToken cancellationToken)
    {
        await _rested;
        long begun = Stopwatch.GetTimestamp();
        await using Link source = await attempt.OpenReaderAsync(attempt.Source.Endpoint, cancellationToken);
        await attempt.RequireSameSchemaAsync(source);
        _rested = RestAsync(begun, cancellationToken);
    }

    private async Task<SequenceValue[]> ReadSequencesAsync(Attempt attempt, Link source)
    {
        long begun = Stopwatch.GetTimestamp();
        SequenceValue[] values = await attempt.Sequences.ReadAsync(source);
        _sequencesRested = values.Length == 0 ? Task.CompletedTask : RestAsync(begun, _aborting.Token);
        return values;
    }

    private static Task RestAsync(long begun, CancellationToken cancellationToken)
    {
        TimeSpan rest = 4 * Stopwatch.GetElapsedTime(begun);
        return Task.Delay(rest < s_restMax ? rest : s_restMax, cancellationToken);
    }

    private void Reach(NpgsqlLogSequenceNumber position)
    {
        TaskCompletionSource? reached;
        lock (_lock)
            (_position, reached) = (position, position >= _awaited.Position ? _awaited.Reached : null);
        reached?.TrySetResult();
    }
}
