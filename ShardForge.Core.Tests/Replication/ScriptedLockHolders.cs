using ShardForge.Replication.Locks;

namespace ShardForge.Tests.Replication;

/// <summary>Stands for the nodes that a leader asks about their locks. They answer when the test says so.</summary>
internal sealed class ScriptedLockHolders : ILockHolders
{
    private int _reviewCount;

    public TaskCompletionSource<IReadOnlySet<OperationId>?> Open { get; } = new();

    public TaskCompletionSource<IReadOnlyList<ReportedKeyLock>?> KeyLocks { get; set; } = new();

    public int ReviewCount => Volatile.Read(ref _reviewCount);

    public Task<IReadOnlySet<OperationId>?> FindOpenAsync(IReadOnlyList<OperationId> transactions)
    {
        Interlocked.Increment(ref _reviewCount);
        return Open.Task;
    }

    public Task<IReadOnlyList<ReportedKeyLock>?> FindKeyLocksAsync(SlotRange slots) => KeyLocks.Task;
}
