using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using ShardForge.Backup;

namespace ShardForge.Tests.Backup;

/// <summary>An in-memory object store that records its writes and lets a test intercept each request.</summary>
internal sealed class MemoryStore : IObjectStore
{
    private readonly ConcurrentDictionary<string, byte[]> _objects = new(StringComparer.Ordinal);

    /// <summary>Called before an object is written. The hook may throw, wait, or return different bytes to store.</summary>
    public Func<string, byte[], Task<byte[]>>? Writing { get; set; }

    /// <summary>Called after an object was written. The hook may throw to simulate a lost response.</summary>
    public Action<string>? Written { get; set; }

    /// <summary>Called before an object is read. The hook may throw or wait.</summary>
    public Func<string, Task>? Reading { get; set; }

    /// <summary>Called before objects are listed. The hook may throw or wait.</summary>
    public Func<Task>? Listing { get; set; }

    /// <summary>The names of the objects, in the order in which they were written.</summary>
    public ConcurrentQueue<string> Puts { get; } = new();

    public ConcurrentDictionary<string, byte[]> Objects => _objects;

    public async Task PutAsync(string name, Stream content, bool onlyIfAbsent = false, CancellationToken cancellationToken = default)
    {
        using MemoryStream bytes = new();
        await content.CopyToAsync(bytes, cancellationToken);
        byte[] written = Writing is { } writing ? await writing(name, bytes.ToArray()) : bytes.ToArray();
        cancellationToken.ThrowIfCancellationRequested();
        if (!onlyIfAbsent)
            _objects[name] = written;
        else if (!_objects.TryAdd(name, written))
            throw new IOException($"There is an object {name}.");
        Puts.Enqueue(name);
        Written?.Invoke(name);
    }

    public async Task<Stream> OpenReadAsync(
        string name, long offset = 0, long? length = null, CancellationToken cancellationToken = default)
    {
        await (Reading?.Invoke(name) ?? Task.CompletedTask);
        if (!_objects.TryGetValue(name, out byte[]? bytes))
            throw new FileNotFoundException(name);
        int start = (int)Math.Min(offset, bytes.Length), count = (int)Math.Min(length ?? long.MaxValue, bytes.Length - start);
        return new MemoryStream(bytes, start, count, writable: false);
    }

    public async IAsyncEnumerable<StoredObject> ListAsync(
        string prefix = "", [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        await Task.Yield();
        await (Listing?.Invoke() ?? Task.CompletedTask);
        foreach ((string name, byte[] bytes) in _objects.OrderBy(static it => it.Key, StringComparer.Ordinal).ToArray())
        {
            if (name.StartsWith(prefix, StringComparison.Ordinal))
                yield return new StoredObject(name, bytes.Length);
        }
    }

    public Task DeleteAsync(string name, CancellationToken cancellationToken = default)
    {
        _objects.TryRemove(name, out _);
        return Task.CompletedTask;
    }
}
