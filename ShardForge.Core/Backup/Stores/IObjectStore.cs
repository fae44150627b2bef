namespace ShardForge.Backup;

/// <summary>
/// A store for backups, made of named objects that are each written whole. Use a folder, S3, Azure Blob Storage or your own implementation.
/// </summary>
/// <remarks>
/// Names are relative paths with <c>/</c> between their parts, of letters, digits, <c>-</c>, <c>_</c> and <c>.</c>, below 512 characters.
/// All calls may be made concurrently. A transient error (a time-out, a throttled request) is thrown as <see cref="IOException"/> after the
/// store has exhausted its own retries; the caller then restarts the object.
/// </remarks>
public interface IObjectStore
{
    /// <summary>Writes an object atomically. No reader sees part of it, and it is durable when the task completes.</summary>
    /// <param name="name">The object's name. An existing object is replaced.</param>
    /// <param name="content">The content, which is read from its current position and left open.</param>
    /// <param name="onlyIfAbsent">True to fail instead of replacing an object. Among concurrent writers, only one succeeds.</param>
    /// <param name="cancellationToken">Cancels the wait; the object may be there afterwards, whole.</param>
    /// <exception cref="IOException">The object was not written, or it already exists, and <paramref name="onlyIfAbsent"/> was asked
    /// for.</exception>
    Task PutAsync(string name, Stream content, bool onlyIfAbsent = false, CancellationToken cancellationToken = default);

    /// <summary>Opens an object, or a part of it.</summary>
    /// <param name="name">The object.</param>
    /// <param name="offset">Where to begin, in bytes.</param>
    /// <param name="length">The most bytes to read, or null to read to the end.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="FileNotFoundException">There is no such object.</exception>
    Task<Stream> OpenReadAsync(string name, long offset = 0, long? length = null, CancellationToken cancellationToken = default);

    /// <summary>Lists the objects whose names start with a prefix, in byte order of their names.</summary>
    IAsyncEnumerable<StoredObject> ListAsync(string prefix = "", CancellationToken cancellationToken = default);

    /// <summary>Deletes an object. Does nothing if the object does not exist.</summary>
    Task DeleteAsync(string name, CancellationToken cancellationToken = default);
}

/// <summary>An object of a store.</summary>
/// <param name="Name">The object's name.</param>
/// <param name="Bytes">The object's length in bytes.</param>
public readonly record struct StoredObject(string Name, long Bytes);
