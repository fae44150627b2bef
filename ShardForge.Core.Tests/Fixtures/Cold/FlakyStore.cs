using System.Runtime.CompilerServices;
using ShardForge.Backup;
using ShardForge.Tests.Backup;

namespace ShardForge.Tests.Cold;

/// <summary>An object store in memory whose requests a test can count and fail.</summary>
internal sealed class FlakyStore(IObjectStore? inner = null) : IObjectStore
{
    private volatile Action<string>? _step;
    private volatile Task _answers = Task.CompletedTask;
    private int _readCount, _unansweredCount;

    /// <summary>The objects, without faults.</summary>
    public IObjectStore Inner { get; } = inner ?? new MemoryStore();

    /// <summary>
    /// Called with <c>put</c>, <c>read</c>, <c>list</c> or <c>delete</c> before a request, and with <c>done</c> after a change.
    /// </summary>
    public Action<string>? Step { get => _step; set => _step = value; }

    public int ReadCount => Volatile.Read(ref _readCount);

    public int UnansweredCount => Volatile.Read(ref _unansweredCount);

    /// <summary>Leaves all reads but the probes, which read one byte, unanswered until the result is completed.</summary>
    public TaskCompletionSource FallSilent()
    {
        TaskCompletionSource silence = new(TaskCreationOptions.RunContinuationsAsynchronously);
        _answers = silence.Task;
        return silence;
    }

    public void GoDown() => Step = static _ => throw new HttpRequestException("Connection refused");

    public async Task<string[]> NamesAsync(string suffix = "") => await Inner.ListAsync().Select(static found => found.Name)
        .Where(name => name.EndsWith(suffix, StringComparison.Ordinal)).ToArrayAsync();

    public async Task FlipByteAsync(string name, int offset)
    {
        using MemoryStream content = new();
        await using (Stream stored = await Inner.OpenReadAsync(name))
            await stored.CopyToAsync(content);
        content.GetBuffer()[offset] ^= 1;
        content.Position = 0;
        await Inner.PutAsync(name, content);
    }

    public async Task PutAsync(string name, Stream content, bool onlyIfAbsent = false, CancellationToken cancellationToken = default)
    {
        Step?.Invoke("put");
        await Inner.PutAsync(name, content, onlyIfAbsent, cancellationToken);
        Step?.Invoke("done");
    }

    public async Task<Stream> OpenReadAsync(
        string name, long offset = 0, long? length = null, CancellationToken cancellationToken = default)
    {
        Step?.Invoke("read");
        Interlocked.Increment(ref _readCount);
        if (length != 1 && _answers is { IsCompleted: false } answers)
        {
            Interlocked.Increment(ref _unansweredCount);
            await answers.WaitAsync(cancellationToken);
        }

        return await Inner.OpenReadAsync(name, offset, length, cancellationToken);
    }

    public async IAsyncEnumerable<StoredObject> ListAsync(
        string prefix = "", [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        Step?.Invoke("list");
        await foreach (StoredObject found in Inner.ListAsync(prefix, cancellationToken))
            yield return found;
    }

    public async Task DeleteAsync(string name, CancellationToken cancellationToken = default)
    {
        Step?.Invoke("delete");
        await Inner.DeleteAsync(name, cancellationToken);
        Step?.Invoke("done");
    }
}
