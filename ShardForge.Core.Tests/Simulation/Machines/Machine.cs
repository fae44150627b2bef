using System.Net;

namespace ShardForge.Tests.Simulation;

/// <summary>
/// A machine that runs the application, with its node, whenever it is meant to and can. Its methods are for the director.
/// </summary>
internal sealed class Machine(World world, string name, Host host, Dice dice)
{
    private static readonly TimeSpan s_gracePeriod = TimeSpan.FromSeconds(45), s_answerLimit = TimeSpan.FromSeconds(1);

    private int _starts, _holds;
    private bool _isWanted;
    private NodeProcess? _guest;

    public string Name => name;

    public Host Host => host;

    public EndPoint Address => SimulatedNetwork.AddressOf(host, World.PeerPort);

    public SimulatedDisk Disk { get; set; } = new(dice.Split(), isPrepared: dice.OneIn(2));

    /// <summary>The settings that say who the node is and where its cluster is. The next start uses them.</summary>
    public ShardForgeConfig Settings { get; set; } = new() { Durable = false, NodeId = name };

    /// <summary>Whether the operator has done something to this node after which the cluster may refuse it.</summary>
    public bool MayBeRefused { get; set; }

    /// <summary>Whether the node is knowingly run as a cluster of its own, and so gets no clients.</summary>
    public bool IsStranger { get; set; }

    public int PowerCuts { get; private set; }

    /// <summary>The running process, or null.</summary>
    public NodeProcess? Node { get; private set; }

    public void Start()
    {
        _isWanted = true;
        StartIfDue();
    }

    /// <summary>Lets the present process be the last one.</summary>
    public void Retire() => _isWanted = false;

    public void StartIfDue()
    {
        if (_isWanted && _holds == 0 && Node is null)
            Node = Launch();
    }

    /// <summary>Starts a second process on the same directory. It becomes the machine's <see cref="Node"/> when that ends.</summary>
    public void StartGuest() => _guest = Launch();

    /// <summary>Ends a process that has given up.</summary>
    public async Task EndAsync(NodeProcess node, bool isGraceful)
    {
        if (node == _guest)
            EndGuest(closes: true);
        else if (node == Node && isGraceful)
            await StopAsync();
        else if (node == Node)
            Kill();
    }

    /// <summary>Keeps a process from starting until the result is disposed.</summary>
    public IDisposable KeepDown()
    {
        _holds++;
        return new Undo(() =>
        {
            _holds--;
            StartIfDue();
        });
    }

    public void Kill()
    {
        EndProcess();
        world.Network.CloseAbandoned(host);
    }

    /// <summary>Cuts the power until the result is disposed. Until then, the peers hear nothing of it.</summary>
    public IDisposable CutPower()
    {
        IDisposable down = KeepDown();
        EndGuest(closes: false);
        EndProcess();
        Disk.CutPower();
        PowerCuts++;
        world.Network.PoweredOff.Add(host);
        return new Undo(() =>
        {
            world.Network.PoweredOff.Remove(host);
            world.Network.CloseAbandoned(host);
            down.Dispose();
        });
    }

    /// <summary>Stops the process gracefully, and kills it after a grace period.</summary>
    public async Task StopAsync()
    {
        NodeProcess? stopping = Node;
        await CallAsync(static node => node.StopAsync(), s_gracePeriod);
        if (Node == stopping)
            Kill();
    }

    /// <returns>Null if the node passes its readiness check and the application runs.</returns>
    public Task<string?> FindWhyNotReadyAsync() =>
        CallAsync(static node => node.FindWhyNotReadyAsync(), s_answerLimit, "it does not answer");

    /// <summary>Runs work in the machine's process, and returns a default if there is none, or it ends or takes too long.</summary>
    public async Task<T?> CallAsync<T>(Func<NodeProcess, Task<T?>> work, TimeSpan? limit = null, T? otherwise = default)
    {
        if (Node is not { } node)
            return otherwise;
        TaskCompletionSource<T?> answer = new();
        Scheduler.Post(node.Process, TimeSpan.Zero, () => Report.Watch(AnswerAsync()));
        await Task.WhenAny(answer.Task, node.Ended.Task, Task.Delay(limit ?? s_answerLimit));
        return answer.Task.IsCompleted ? await answer.Task : otherwise;

        async Task AnswerAsync()
        {
            T? result = node.IsStopping ? otherwise : await work(node);
            Scheduler.Post(Scheduler.Director, TimeSpan.Zero, () => answer.SetResult(result));
        }
    }

    private NodeProcess Launch()
    {
        SimulatedProcess process = new($"{name}.{++_starts}", host) { IsOfCluster = !IsStranger && !Disk.IsForeign, Disk = Disk };
        NodeProcess node = new(world, this, process, dice.Split());
        Scheduler.Post(process, TimeSpan.Zero, () => Report.Watch(node.RunAsync()));
        return node;
    }

    private void EndGuest(bool closes)
    {
        (NodeProcess? guest, _guest) = (_guest, null);
        guest?.Process.Kill();
        guest?.Ended.SetResult();
        if (closes)
            world.Network.CloseAbandoned(host);
    }

    private void EndProcess()
    {
        if (Node is not { } node)
            return;

        // The disk can only close the files of all processes, and a guest may have some as soon as the owner has begun to stop.
        if (Disk.NeedsReboot || node is { IsStopping: true, Process.HasStopped: false })
            EndGuest(closes: false);
        (Node, _guest) = (_guest, null);
        node.Process.Kill();
        if (Node is null || !node.Process.HasStopped)
            Disk.Files.EndProcess();

        // After a failed fsync, the manual asks for a working disk.
        if (Disk.NeedsReboot)
            Disk.CutPower();
        node.Ended.SetResult();
    }
}
