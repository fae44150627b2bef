using ShardForge.Common;
using ShardForge.Storage.Lsm.Cold;

namespace ShardForge.Backup.Stores;

/// <summary>Lets the storage layer keep cold SSTables in an <see cref="IObjectStore"/>.</summary>
internal sealed class ColdStore(IObjectStore store) : IColdStore
{
    public const string TableSuffix = ".sst";

    public static bool IsTable(string name) => name.EndsWith(TableSuffix, StringComparison.Ordinal);

    public async Task PutAsync(string name, IFile content, CancellationToken cancellationToken)
    {
        FileContent stream = new(content);
        await using (stream.ConfigureAwait(false))
            await store.PutAsync(name, stream, onlyIfAbsent: false, cancellationToken).ConfigureAwait(false);
    }

    public Task<Stream> OpenReadAsync(string name, long offset, long length, CancellationToken cancellationToken) =>
        store.OpenReadAsync(name, offset, length, cancellationToken);

    // A store may fetch a whole list before it returns the first name. Names are random hexadecimal digits, so the first list has one
    // in 256 of them, and the second is needed only if there are few.
    public async Task<string?> FindTableAsync(string prefix, CancellationToken cancellationToken) =>
        await FindFirstAsync($"{prefix}00", cancellationToken).ConfigureAwait(false)
            ?? await FindFirstAsync(prefix, cancellationToken).ConfigureAwait(false);

    private async Task<string?> FindFirstAsync(string prefix, CancellationToken cancellationToken)
    {
        await foreach (StoredObject found in store.ListAsync(prefix, cancellationToken).ConfigureAwait(false))
        {
            if (IsTable(found.Name))
                return found.Name;
        }

        return null;
    }

    public Task DeleteAsync(string name, CancellationToken cancellationToken) => store.DeleteAsync(name, cancellationToken);
}
