using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Protocol;
using ShardForge.Storage;

namespace ShardForge.Replication.Staging;

/// <summary>On a leader, turns the staged writes of committed transactions into versions, in the background (R89). Thread-safe.</summary>
/// <remarks>Each entry writes some versions and removes their keys from the record's ranges, so any later leader continues there.
/// It also drives the steps that delete the writes of a <see cref="StagedPhase.Discarded"/> transaction.</remarks>
internal sealed class StagedPublisher(
    ReplicaCore core, StagedTransactions staged, Func<ShardCall, CancellationToken, ValueTask<ShardResponse>> execute) : ReplicaPart(core)
{
    private const string TaskName = "large transaction cleanup";

    // A step holds the latches of its keys until it is applied, so it is kept short.
    private const int StepKeysMax = 1_700, StepBytesMax = 512 * 1024;

    private readonly Lock _gate = new();
    private bool _isRunning;

    /// <summary>Completes when the publisher has stopped, which it does when the replica is closed.</summary>
    public Task Running { get => Volatile.Read(ref field); private set => Volatile.Write(ref field, value); } = Task.CompletedTask;

    /// <summary>For tests: the number of steps after which the work stops.</summary>
    public long StepsLeft { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); } = long.MaxValue;

    /// <summary>Starts the work, unless it is running or there is none.</summary>
    public void Start()
    {
        lock (_gate)
        {
            if (_isRunning || FindNext() is null)
                return;
            _isRunning = true;
            using (ExecutionContext.SuppressFlow())
                Running = Task.Run(RunAsync, CancellationToken.None);
        }
    }

    private StagedTransaction? FindNext()
    {
        foreach (StagedTransaction each in staged.All)
        {
            if (each.Phase >= StagedPhase.Committed && Core.IsServing && !Core.Stopping.IsCancellationRequested && StepsLeft > 0)
                return each;
        }
        return null;
    }

    // After a failure, the node's upkeep starts the work again.
    private async Task RunAsync()
    {
        bool isDone = false;
        try
        {
            isDone = await Options.Tasks.RunAsync(TaskName, detail: null, Shard.Value, PublishAllAsync).ConfigureAwait(false);
        }
        catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException or ShardForgeException)
        {
            // The replica is closing, or its engine has been replaced.
        }
        finally
        {
            lock (_gate)
                _isRunning = false;
        }
        if (isDone)
            Start();
    }

    private async Task<bool> PublishAllAsync(BackgroundJob job)
    {
        long keyCount = 0;

        // A step that has succeeded no longer uses its run, so the next one overwrites it.
        EntryBuffer run = new(StepKeysMax);
        job.ShowProgress("keys", () => (Volatile.Read(ref keyCount), null));
        while (FindNext() is { } record)
        {
            ShardShape shape = Core.Shape;
            if (ReadStep(record, shape, run) is not { } step
                || (await execute(new ShardCall(Shard, shape.Epoch, step), Core.Stopping).ConfigureAwait(false)).Status != ShardStatus.Ok)
            {
                return false;
            }

            Interlocked.Add(ref keyCount, step.Writes.Length - 1);
            if (StepsLeft != long.MaxValue)
                StepsLeft--;
        }
        return true;
    }

    // Returns the request for the next keys, or null if the engine cannot be read.
    private WriteRequest? ReadStep(StagedTransaction record, ShardShape shape, EntryBuffer run)
    {
        WriteRequest step = new()
        {
            Step = WriteStep.Publish,
            Id = record.Id,
            KnownTimestamp = default,
            CommitAt = record.Commit,
            MayUseReserve = true,
            Writes = [],
        };
        if (record.Phase == StagedPhase.Discarded)
            return step with { Writes = [StagingRequests.AnchorOf(record, shape.Slots)] };
        if (!TryEnterEngine(out EngineHandle? engine))
            return null;
        try
        {
            run.Truncate(0);
            using StagedCursor cursor = new(engine.Engine, record, KeyRange.From(record.Ranges[0].Start), reverse: false,
                new StorageScanOptions { BypassesCache = true });
            bool hasMore = cursor.MoveNext(), hasValues = false;
            for (int count = 0, bytes = 0; hasMore && count < StepKeysMax && bytes < StepBytesMax; count++, hasMore = cursor.MoveNext())
            {
                if (cursor.Write is not { } write || shape.Hides(cursor.Key))
                    continue;
                PackedWrite version = new(cursor.Key, write.Value.Span, write.IsDelete, write.LifeMilliseconds);
                run.Add(version);
                (bytes, hasValues) = (bytes + version.Bytes, hasValues || !version.Value.IsEmpty);
            }

            StagedTransaction rest = hasMore ? record.From(cursor.Key.ToArray())
                : record with { Phase = StagedPhase.Ended, Round = record.Round + 1 };
            return step with
            {
                Writes = run.Run.After(StagingRequests.AnchorOf(rest, shape.Slots)),
                MayUseReserve = !hasValues,
            };
        }
        catch (Exception error) when (error is InvalidDataException or CorruptionException or IOException)
        {
            _ = Responses.Faulted(error);
            return null;
        }
        finally
        {
            engine.Exit();
        }
    }
}
