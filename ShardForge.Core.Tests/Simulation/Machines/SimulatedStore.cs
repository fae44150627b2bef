using System.Runtime.CompilerServices;
using ShardForge.Backup;
using ShardForge.Testing;
using ShardForge.Tests.Backup;

namespace ShardForge.Tests.Simulation;

/// <summary>An object store that all machines reach, for backups or cold storage. Its requests take time, and fail in an outage.</summary>
internal sealed class SimulatedStore : IObjectStore
{
    public const string Folder = "/share";

    private readonly Dice _dice;
    private readonly FaultyFileSystem? _share;
    private readonly IObjectStore _inner;
    private readonly List<(SimulatedProcess Process, CancellationToken Token)> _travellers = [];
    private readonly List<SimulatedProcess> _forbidden = [];
    private int _travels;

    /// <param name="dice">The source of all choices.</param>
    /// <param name="isFolder">Whether the store is a folder on a network share, and not a service such as S3.</param>
    /// <param name="hasLinks">Whether the share has hard links. Without them, a kill can block a name for a day.</param>
    public SimulatedStore(Dice dice, bool isFolder, bool hasLinks = true)
    {
        (_dice, _share) = (dice, isFolder ? new() : null);
        _inner = _share is null ? new MemoryStore() : new FolderObjectStore(Folder, _share);
        if (_share is null)
            return;
        Durability durability = new(_share);
        _share.BeforeOperation = operation => durability.Check(operation.Kind == FileOperationKind.Link && !hasLinks
            ? throw new IOException("The share has no hard links.") : operation);
    }

    /// <summary>For each outage in force, how rare a request is that fails.</summary>
    public List<int> Outages { get; } = [];

    /// <summary>Loses what the share has not fsynced. Requests in progress fail.</summary>
    public void CutPower() => _share?.PowerCut(_dice.Below(int.MaxValue));

    /// <summary>Makes a call while nobody else uses the store. Once it has returned, its caller could close the store.</summary>
    public async Task<T> AloneAsync<T>(Task<T> call)
    {
        T result = await call;
        (int travels, bool isTravelling) = (_travels, _travellers.Exists(static each => each.Process == Scheduler.Current.Process));
        await Task.Delay(10);
        if (isTravelling || _travels > travels)
            Report.Fail($"A call has returned {result}, but still uses its store.");
        return result;
    }

    /// <summary>Fails the run if a process has a request under way, or sends another. Its host could have closed the store.</summary>
    /// <remarks>A node does not wait for a request that it has cancelled, because a store may ignore that.</remarks>
    public void Forbid(SimulatedProcess process)
    {
        _forbidden.Add(process);
        if (_travellers.Exists(each => each.Process == process && !each.Token.IsCancellationRequested))
            Report.Fail($"{process.Name} has stopped its node, but still has a request to an object store under way.");
    }

    public async Task PutAsync(string name, Stream content, bool onlyIfAbsent = false, CancellationToken cancellationToken = default)
    {
        await TravelAsync(cancellationToken);
        await _inner.PutAsync(name, content, onlyIfAbsent, cancellationToken);
        await TravelAsync(cancellationToken);
    }

    public async Task<Stream> OpenReadAsync(
        string name, long offset = 0, long? length = null, CancellationToken cancellationToken = default)
    {
        await TravelAsync(cancellationToken);
        return await _inner.OpenReadAsync(name, offset, length, cancellationToken);
    }

    public async IAsyncEnumerable<StoredObject> ListAsync(
        string prefix = "", [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        await TravelAsync(cancellationToken);
        await foreach (StoredObject each in _inner.ListAsync(prefix, cancellationToken))
            yield return each;
    }

    public async Task DeleteAsync(string name, CancellationToken cancellationToken = default)
    {
        await TravelAsync(cancellationToken);
        Scheduler.Current.Process.Disk?.Durability.RequireNoStub(name);
        await _inner.DeleteAsync(name, cancellationToken);
        await TravelAsync(cancellationToken);
    }

    private async Task TravelAsync(CancellationToken cancellationToken)
    {
        if (_forbidden.Contains(Scheduler.Current.Process) && !cancellationToken.IsCancellationRequested)
            Report.Fail($"{Scheduler.Current.Process.Name} has stopped its node, but still uses a store.\n{Environment.StackTrace}");
        _travels++;
        _travellers.Add((Scheduler.Current.Process, cancellationToken));
        using Undo arrival = new(() => _travellers.Remove((Scheduler.Current.Process, cancellationToken)));
        await Task.Delay(_dice.AnyScale(1, 8), cancellationToken);
        if (Outages.Exists(_dice.OneIn))
            throw new IOException("The store does not answer.");
    }
}
