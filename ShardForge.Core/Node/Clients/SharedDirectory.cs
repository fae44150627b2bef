using Microsoft.Extensions.Logging;
using ShardForge.Admin;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata.Members;
using ShardForge.Node.Membership;

namespace ShardForge.Node.Clients;

/// <summary>One process's part in a data directory with <see cref="ShardForgeConfig.ShareDirectory"/> (R133).</summary>
/// <remarks>
/// <code>
/// the directory is free    ─► storage node, which serves the other processes over a local pipe
/// the directory is in use  ─► client node ─► the owner ends ─► a storage node opens beside the client node, and gets the new calls
/// </code>
/// The client node runs on after a takeover, so its sessions, transactions and feeds only see that a storage node has restarted.
/// <para>A node binds its ports before it takes <c>LOCK</c>, so that lock cannot decide who may bind them. The lock on <c>OWNER</c>
/// does: it is taken before the node opens, and released after it has stopped.</para>
/// </remarks>
[System.Diagnostics.CodeAnalysis.SuppressMessage("Design", "CA1001", Justification = "The source has no timer and no wait handle.")]
internal sealed partial class SharedDirectory(ShardForgeConfig config, NodeEnvironment environment)
{
    private const string OwnerFile = "OWNER";

    private static readonly TimeSpan s_look = TimeSpan.FromMilliseconds(50), s_pauseAfterFailure = TimeSpan.FromSeconds(5);

    private readonly string _path = DataLocation.Find(config, environment).Path;
    private readonly NodeEnvironment _environment = environment with { Gateways = new(), Services = new(environment.Timers) };
    private readonly ILogger _logger = GuardedLoggers.Of(config.LoggerFactory).CreateLogger("ShardForge.Node");
    private readonly CancellationTokenSource _stopping = new();
    private readonly Lock _gate = new();
    private NodeRuntime? _client, _storage;
    private DirectoryLock? _ownership;
    private LocalPipe? _pipe;
    private Task _takingOver = Task.CompletedTask;
    private Task? _stop;
    private volatile string? _failure;
    private volatile bool _hasTakenOver;

    private DirectoryEndPoint Owner => field ??= new(_path);

    /// <summary>Returns null unless the process shares a real directory. One that is not in <c>StorageNodes</c> uses none.</summary>
    public static SharedDirectory? For(ShardForgeConfig config, NodeEnvironment environment)
    {
        if (config is not { ShareDirectory: true, DataDirectory: not null } || environment.FileSystem is not null)
            return null;
        config.Validate();
        if (LocalHost.WithRole(config, environment).Role.IsClient)
            return null;
        DataLocation.RefuseDoubtfulPath(config, environment);
        return new(config, environment);
    }

    /// <summary>Opens the storage node if the directory is free, and otherwise a client node of its owner.</summary>
    public async Task<NodeRuntime> OpenAsync(CancellationToken cancellationToken)
    {
        if (await TryOwnAsync(cancellationToken).ConfigureAwait(false) is { } storage)
            return storage;
        _client = await NodeRuntime.OpenAsync(
            config with { StorageNodes = null, Role = new NodeRole([new("owner", Owner, IsNamed: true)], Own: null, IsClient: true) },
            _environment with
            {
                Transport = new DirectoryTransport(_environment.Transport ?? new Network.TcpTransport()),
                NamedNodes = ClusterCheck.NamedBy(LocalHost.WithRole(config, _environment)),
            },
            cancellationToken).ConfigureAwait(false);
        _client.Monitor.Own.Add(FindProblems);
        _client.Monitor.Own.Add(FindTakeover);
        LogSharing(_logger, _client.Config.NodeId, _path);
        return _client;
    }

    /// <summary>Lets a client node wait in the background for the end of the owner.</summary>
    /// <param name="use">Gives the process's new calls to the storage node. It is called again later if it throws.</param>
    public void StartTakeover(Action<NodeRuntime> use)
    {
        using AsyncFlowControl? flow = ExecutionContext.IsFlowSuppressed() ? null : ExecutionContext.SuppressFlow();
        if (_client is not null)
            _takingOver = TakeOverAsync(_client, use);
    }

    /// <summary>Stops the process's listeners and nodes, and then frees the directory. All callers await the same shutdown.</summary>
    public Task StopAsync(Func<Task> stopListeners)
    {
        lock (_gate)
            return _stop ??= EndAsync(stopListeners);
    }

    private async Task EndAsync(Func<Task> stopListeners)
    {
        await _stopping.CancelAsync().ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        await _takingOver.ConfigureAwait(false);
        await stopListeners().ConfigureAwait(false);
        await (_client?.StopAsync() ?? Task.CompletedTask).ConfigureAwait(false);
        await (_storage?.StopAsync() ?? Task.CompletedTask).ConfigureAwait(false);
        if (_pipe is not null)
            await _pipe.DisposeAsync().ConfigureAwait(false);
        _ownership?.Dispose();
    }

    private async Task TakeOverAsync(NodeRuntime client, Action<NodeRuntime> use)
    {
        CancellationToken stopping = _stopping.Token;
        while (!stopping.IsCancellationRequested)
        {
            try
            {
                await Task.Delay(_failure is null ? s_look : s_pauseAfterFailure, stopping).ConfigureAwait(false);
                bool isOwnerMissing = client.Network.FailureAt(Owner) is not null;
                if ((_storage ?? (isOwnerMissing ? await TryOwnAsync(stopping).ConfigureAwait(false) : null)) is not { } storage)
                {
                    _failure = null;
                    continue;
                }

                client.Network.RedialNow();
                await storage.WaitUntilReadyAsync(stopping).ConfigureAwait(false);
                RequireSameCluster(storage.ClusterState.ClusterId);
                use(storage);
                _hasTakenOver = true;
                _failure = null;
                LogTakenOver(_logger, storage.Config.NodeId, _path);
                return;
            }
            catch (Exception error)
            {
                if (!stopping.IsCancellationRequested && error.Message != _failure)
                    LogNotTakenOver(_logger, client.Config.NodeId, _path, error);
                _failure = error.Message;
            }
        }
    }

    private async Task<NodeRuntime?> TryOwnAsync(CancellationToken cancellationToken)
    {
        IFileSystem files = DataLocation.Find(config, _environment).Files;
        if (DirectoryLock.TryTake(files, _path, nameof(config.DataDirectory), OwnerFile) is not { } ownership)
            return null;
        try
        {
            ownership.Keep();

            // A process without the setting, or a tool such as `shardforge verify`, holds only LOCK.
            using (DirectoryLock? free = DirectoryLock.TryTake(files, _path, nameof(config.DataDirectory)))
            {
                if (free is null)
                    return null;
            }

            // An empty directory can return to a cluster that has other nodes, but would otherwise become a new one.
            NodeEnvironment unlocked = await NodeEncryption.UnlockAsync(config, _environment, cancellationToken).ConfigureAwait(false);
            Guid stored = StoredNode.Read(config, unlocked)?.ClusterId ?? Guid.Empty;
            if (stored != Guid.Empty || _client?.Metadata.Current is { HasSeveralNodes: false })
                RequireSameCluster(stored);
            NodeRuntime storage = await NodeRuntime.OpenAsync(config, _environment, cancellationToken).ConfigureAwait(false);

            // A node that is not listed any more has found that it was removed, and has no use for the directory.
            if (storage.Config.Role.IsClient)
                return _storage = storage;
            (_storage, _ownership) = (storage, ownership);
            _pipe = LocalPipe.TryOpen(storage.WhileInPlace(pipe => storage.Network.ServeLocalAsync(new PipeConnection(pipe))),
                Owner.FindPipes, storage.Config.NodeId, _logger);
            storage.Monitor.Own.Add(FindProblems);
            return storage;
        }
        finally
        {
            if (_ownership is null)
                ownership.Dispose();
        }
    }

    /// <summary>Keeps the process's callers from continuing, without a word, on other data (R162).</summary>
    private void RequireSameCluster(Guid found)
    {
        if (_client?.Metadata.Current is not { } used || used.ClusterId == found)
            return;
        string now = found == Guid.Empty ? "is empty" : $"has cluster {found}";
        throw new ConfigurationException(nameof(config.DataDirectory),
            $"This process has used cluster {used.ClusterId}, but {_path} now {now}. The process takes no writes, and nothing was erased. "
            + "Put the earlier directory back, or restart the process to use this one.");
    }

    // The process stands for a storage node, so it is not ready while that node is down (R161).
    private IEnumerable<HealthProblem> FindTakeover() =>
        _hasTakenOver || (_storage is null && _client!.Network.FailureAt(Owner) is null) ? [] :
        [
            HealthProblem.Unhealthy(HealthProblemKinds.CatchingUp, _client!.Config.NodeId,
                $"The owner of {_path} has ended, and no process has finished taking it over.", "Stop no other node until then."),
        ];

    private IEnumerable<HealthProblem> FindProblems() => _failure is not { } why ? [] :
    [
        HealthProblem.Degraded(HealthProblemKinds.TaskFailing, _client!.Config.NodeId,
            $"Node {_client.Config.NodeId} could not finish taking over {_path}: {why}", "Remove the cause. The node keeps trying."),
    ];

    [LoggerMessage(EventId = 1110, Level = LogLevel.Information,
        Message = "Node {Node}: {Path} is in use, so this process is a client node of its owner")]
    private static partial void LogSharing(ILogger logger, string node, string path);

    [LoggerMessage(EventId = 1111, Level = LogLevel.Information, Message = "Node {Node}: this process has taken over {Path}")]
    private static partial void LogTakenOver(ILogger logger, string node, string path);

    [LoggerMessage(EventId = 1112, Level = LogLevel.Error, Message = "Node {Node}: taking over {Path} failed, and will be retried")]
    private static partial void LogNotTakenOver(ILogger logger, string node, string path, Exception error);
}
