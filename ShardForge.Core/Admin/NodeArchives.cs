using ShardForge.Backup;
using ShardForge.Backup.Archive;

namespace ShardForge.Admin;

/// <summary>The continuous archives that were started on this node through the administration API. They stop with the node.</summary>
/// <remarks>One that no caller resumes is reported after a restart, until it is started again or stopped. Thread-safe.</remarks>
/// <param name="started">The archives that were left to this node and not stopped, including those from before its restart.</param>
/// <param name="start">Starts the sender of one archive.</param>
internal sealed class NodeArchives(
    StartedArchives started, Func<IObjectStore, ArchiveOptions, CancellationToken, Task<ArchiveSender>> start) : IAsyncDisposable
{
    private const string EndedWithNode = "The archive ended when its node stopped, and has not been started again.";

    private readonly SemaphoreSlim _turn = new(1);
    private readonly SortedDictionary<string, (string Store, ArchiveSender Sender)> _archives = new(StringComparer.Ordinal);
    private readonly List<(string Chain, ArchiveSender Sender)> _owned = [];

    /// <summary>Runs an archive until it is stopped or the caller cancels.</summary>
    public async Task<ArchiveStatus> RunAsync(string name, IObjectStore store, ArchiveOptions options, CancellationToken cancellationToken)
    {
        ArchiveSender sender = await AddAsync(name, store, options, cancellationToken).ConfigureAwait(false);
        started.Set(options.Chain, folder: null);
        await sender.Ended.WaitAsync(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        bool wasStopped;
        lock (_archives)
        {
            wasStopped = _archives.GetValueOrDefault(options.Chain).Sender != sender;
            if (!wasStopped)
                _archives.Remove(options.Chain);
        }

        await sender.DisposeAsync().ConfigureAwait(false);
        cancellationToken.ThrowIfCancellationRequested();
        return wasStopped ? Describe(options.Chain, name, sender)
            : throw new ShardUnavailableException($"The archive of the chain {options.Chain} has ended. {sender.Problem}");
    }

    /// <summary>Starts an archive that runs until it is stopped, or the node is.</summary>
    public async Task StartAsync(string folder, IObjectStore store, ArchiveOptions options, CancellationToken cancellationToken)
    {
        await AddAsync(folder, store, options, cancellationToken).ConfigureAwait(false);
        started.Set(options.Chain, folder);
    }

    /// <summary>Starts an archive that its caller owns and stops. The node only reports its problems.</summary>
    public async Task<ArchiveSender> StartOwnedAsync(IObjectStore store, ArchiveOptions options, CancellationToken cancellationToken)
    {
        ArchiveSender sender = await start(store, options, cancellationToken).ConfigureAwait(false);
        lock (_archives)
        {
            _owned.RemoveAll(static each => each.Sender.Ended.IsCompleted);
            _owned.Add((options.Chain, sender));
        }

        return sender;
    }

    /// <summary>Reports the archives that keep failing, and those that ended with the node's last run.</summary>
    public IEnumerable<HealthProblem> FindProblems(string nodeId)
    {
        foreach (ArchiveStatus ended in FindEnded())
        {
            yield return HealthProblem.Degraded(
                HealthProblemKinds.ArchiveStopped, nodeId, $"Node {nodeId} has not archived the chain '{ended.Chain}' since it restarted.",
                $"On that node, repeat `shardforge archive start`, or run `shardforge archive stop --chain {ended.Chain}`. "
                + "An archive that is turned on with the setting backup.archive survives restarts.");
        }

        (string Chain, ArchiveSender Sender)[] running;
        lock (_archives)
            running = [.. _archives.Select(static each => (each.Key, each.Value.Sender)), .. _owned];

        // An archive may be started before the first backup of its chain.
        foreach ((string chain, ArchiveSender sender) in running.Where(static each => !each.Sender.Ended.IsCompleted))
        {
            if (sender is { LastingProblem: { } why } and not { IsWaitingForBackup: true, RestorableUntil.IsZero: true })
            {
                yield return HealthProblem.Degraded(HealthProblemKinds.ArchiveStopped, nodeId,
                    $"The archive of the chain '{chain}' on node {nodeId} has stopped. {why}",
                    "Make sure that the node can write to the store. If the archive has a gap, make a new backup.");
            }
        }
    }

    private async Task<ArchiveSender> AddAsync(string name, IObjectStore store, ArchiveOptions options, CancellationToken cancellationToken)
    {
        await _turn.WaitAsync(cancellationToken).ConfigureAwait(false);
        try
        {
            lock (_archives)
            {
                if (_archives.TryGetValue(options.Chain, out (string Store, ArchiveSender) known))
                    throw new InvalidOperationException(
                        $"The node keeps an archive of the chain {options.Chain} already, in {known.Store}. Nothing was changed.");
            }

            ArchiveSender sender = await start(store, options, cancellationToken).ConfigureAwait(false);
            lock (_archives)
                _archives.Add(options.Chain, (name, sender));
            return sender;
        }
        finally
        {
            _turn.Release();
        }
    }

    public IReadOnlyList<ArchiveStatus> Describe()
    {
        lock (_archives)
        {
            return [.. _archives.Select(static archive => Describe(archive.Key, archive.Value.Store, archive.Value.Sender)),
                .. FindEnded()];
        }
    }

    public async Task<ArchiveStatus> StopAsync(string chain)
    {
        string? folder = started.Folders.GetValueOrDefault(chain);
        started.Set(chain, folder: null);
        (string Store, ArchiveSender Sender) archive;
        lock (_archives)
        {
            if (!_archives.Remove(chain, out archive))
            {
                return folder is not null ? new ArchiveStatus(chain, folder, RestorableUntil: null, EndedWithNode)
                    : throw new InvalidOperationException($"The node keeps no archive of the chain {chain}. Nothing was changed.");
            }
        }

        await archive.Sender.DisposeAsync().ConfigureAwait(false);
        return Describe(chain, archive.Store, archive.Sender);
    }

    public async ValueTask DisposeAsync()
    {
        ArchiveSender[] senders;
        lock (_archives)
        {
            senders = [.. _archives.Values.Select(static archive => archive.Sender)];
            _archives.Clear();
        }

        await Task.WhenAll(senders.Select(static sender => sender.DisposeAsync().AsTask())).ConfigureAwait(false);
        _turn.Dispose();
    }

    private ArchiveStatus[] FindEnded()
    {
        lock (_archives)
        {
            return [.. started.Folders.Where(each => !_archives.ContainsKey(each.Key))
                .OrderBy(static each => each.Key, StringComparer.Ordinal)
                .Select(static each => new ArchiveStatus(each.Key, each.Value, RestorableUntil: null, EndedWithNode))];
        }
    }

    private static ArchiveStatus Describe(string chain, string store, ArchiveSender sender) =>
        new(chain, store, sender.RestorableUntil is { IsZero: false } until ? until.Time : null, sender.Problem);
}

/// <summary>The status of a continuous archive that runs on a node.</summary>
/// <param name="Chain">The backup chain that the archive belongs to.</param>
/// <param name="Store">The folder or the name of the store.</param>
/// <param name="RestorableUntil">The latest restorable time (recovery point), or null if there is none yet. Any time from the last full
/// backup up to it can be restored.</param>
/// <param name="Problem">Why archiving is stalled, or null if it is not.</param>
public sealed record ArchiveStatus(string Chain, string Store, DateTimeOffset? RestorableUntil, string? Problem);
