namespace ShardForge.Consensus.Apply;

/// <summary>
/// Delays a group's calls to its state machine until <c>Open</c>. A group starts calling while it is being opened, before the state machine
/// has a reference to it.
/// </summary>
/// <remarks>
/// The threading rules are those of <see cref="IRaftStateMachine"/>. Status changes are forwarded under the lock, so that a delayed one
/// never follows a newer one.
/// </remarks>
internal sealed class StateMachineGate(IRaftStateMachine inner) : IRaftStateMachine
{
    private readonly Lock _gate = new();
    private readonly TaskCompletionSource _opened = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private RaftStatus? _held;
    private bool _isOpen;

    public LogIndex RecoveredIndex => inner.RecoveredIndex;

    public bool MayLag => inner.MayLag;

    /// <summary>Releases the delayed calls, once the state machine has its reference to the group.</summary>
    public void Open()
    {
        lock (_gate)
        {
            _isOpen = true;
            if (_held is { } held)
                inner.OnStatusChanged(held);
        }

        _opened.TrySetResult();
    }

    public ValueTask ApplyAsync(ReadOnlyMemory<CommittedEntry> entries, CancellationToken cancellationToken) =>
        _opened.Task.IsCompleted ? inner.ApplyAsync(entries, cancellationToken) : ApplyOnceOpenAsync(entries, cancellationToken);

    private async ValueTask ApplyOnceOpenAsync(ReadOnlyMemory<CommittedEntry> entries, CancellationToken cancellationToken)
    {
        await _opened.Task.WaitAsync(cancellationToken).ConfigureAwait(false);
        await inner.ApplyAsync(entries, cancellationToken).ConfigureAwait(false);
    }

    public void OnStatusChanged(RaftStatus status)
    {
        lock (_gate)
        {
            if (_isOpen)
                inner.OnStatusChanged(status);
            else
                _held = status;
        }
    }

    public ValueTask<bool> PrepareLeadershipTransferAsync(bool canWait, CancellationToken cancellationToken) =>
        inner.PrepareLeadershipTransferAsync(canWait, cancellationToken);

    public ValueTask<LogIndex> WriteSnapshotAsync(string directory, CancellationToken cancellationToken) =>
        inner.WriteSnapshotAsync(directory, cancellationToken);

    public Snapshots.ISnapshotConverter? SnapshotConverter => inner.SnapshotConverter;

    public string GetGenerationDirectory(long generation) => inner.GetGenerationDirectory(generation);

    public async ValueTask InstallSnapshotAsync(long generation, LogIndex index, CancellationToken cancellationToken)
    {
        await _opened.Task.WaitAsync(cancellationToken).ConfigureAwait(false);
        await inner.InstallSnapshotAsync(generation, index, cancellationToken).ConfigureAwait(false);
    }
}
