using System.Collections.Concurrent;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Cold;

/// <summary>A cold store in memory, which records its reads and lets a test hold or fail them.</summary>
internal sealed class ScriptedColdStore : IColdStore
{
    public const int Chunk = ColdStub.ChunkBytes;

    public ConcurrentDictionary<string, byte[]> Objects { get; } = new();

    /// <summary>The name and the first chunk of each read, without the probes, which read one byte.</summary>
    public ConcurrentQueue<(string Name, long First)> Reads { get; } = new();

    /// <summary>Is awaited before each read and each listing.</summary>
    public Func<Task> Before { get; set; } = static () => Task.CompletedTask;

    public ColdObjects Connect(CancellationToken stopping = default) => new(this, stopping) { ReadTimeout = HealthWaits.Patience };

    public ColdStub Add(string name, int chunks, params (long Offset, long End)[] parts)
    {
        byte[] bytes = new byte[chunks * Chunk];
        new Random(Objects.Count).NextBytes(bytes);
        Objects[name] = bytes;
        return new("stub", name, bytes.Length, [.. bytes.Chunk(Chunk).Select(static chunk => Crc32C.Compute(chunk))], parts);
    }

    public Task PutAsync(string name, IFile content, CancellationToken cancellationToken)
    {
        using (content)
            content.Read(Objects[name] = new byte[content.Length], 0);
        return Task.CompletedTask;
    }

    public async Task<Stream> OpenReadAsync(string name, long offset, long length, CancellationToken cancellationToken)
    {
        if (length > 1)
            Reads.Enqueue((name, offset / Chunk));
        await Before();
        return Objects.TryGetValue(name, out byte[]? bytes)
            ? new MemoryStream(bytes[(int)Math.Min(offset, bytes.Length)..(int)Math.Min(offset + length, bytes.Length)])
            : throw new FileNotFoundException(name);
    }

    public async Task<string?> FindTableAsync(string prefix, CancellationToken cancellationToken)
    {
        await Before();
        return Objects.Keys.FirstOrDefault(name => name.StartsWith(prefix, StringComparison.Ordinal));
    }

    public Task DeleteAsync(string name, CancellationToken cancellationToken) => Task.FromResult(Objects.TryRemove(name, out _));
}
