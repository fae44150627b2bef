using ShardForge.Backup;

namespace ShardForge.Cli.Serving;

/// <summary>Opens the object stores that the settings of <c>serve</c> name by their address, and closes them after the node.</summary>
internal sealed class ServedStores : IDisposable
{
    private readonly List<StoreAddress> _opened = [];

    /// <exception cref="UsageException">The address is not that of an object store, or its credentials are missing.</exception>
    public IObjectStore Open(string address)
    {
        _opened.Add(new StoreAddress(StoreAddress.Check(address)));
        return _opened[^1].Folder is null ? _opened[^1].Open()
            : throw new UsageException($"The Address '{address}' does not begin with s3:// or azure://. For a folder, set Folder.");
    }

    public void Dispose() => _opened.ForEach(static store => store.Dispose());
}
