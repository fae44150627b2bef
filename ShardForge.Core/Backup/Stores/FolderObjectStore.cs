using System.Runtime.CompilerServices;
using ShardForge.Backup.Stores;
using ShardForge.Common;
using ShardForge.Storage;

namespace ShardForge.Backup;

/// <summary>
/// A backup store that keeps objects as files in a directory, for example on a separate disk or a network share. Thread-safe.
/// </summary>
/// <remarks>
/// An object is written to a temporary file, synced to disk and then renamed, so a crash leaves no partial object. Temporary files that a
/// crash leaves in <c>.incoming</c> are removed by a write at least a day later.
/// </remarks>
/// <param name="directory">The directory, which is created at the first write.</param>
public sealed class FolderObjectStore(string directory) : IObjectStore
{
    private const int BufferBytes = 256 * 1024, FlushBytes = 8 * 1024 * 1024, NameCharactersMax = 512;
    private const long FreeBytesMin = 48 * 1024 * 1024;
    private const string Incoming = ".incoming", ClaimPrefix = "claim-";
    private static readonly TimeSpan s_leftOverAge = TimeSpan.FromDays(1);

    private readonly IFileSystem _files = PhysicalFileSystem.Instance;
    private volatile string? _durableFolder;
    private readonly string _root = Path.GetFullPath(directory);

    internal FolderObjectStore(string directory, IFileSystem files)
        : this(directory) => _files = files;

    /// <summary>The Unix permissions of the directories that the store creates; files get the same without the execute bits.</summary>
    /// <remarks>Null, the default, makes a new store private to the user (0700 and 0600), and keeps the permissions of a store that
    /// exists. It has no effect on Windows.</remarks>
    /// <exception cref="ArgumentOutOfRangeException">The owner would lack a permission, or a special bit is set.</exception>
    public UnixFileMode? DirectoryMode
    {
        get;
        init => field = value is not { } mode || FilePermissions.IsValid(mode) ? value
            : throw new ArgumentOutOfRangeException(nameof(value), value, "The mode must be between 0700 and 0777.");
    }

    /// <inheritdoc/>
    public async Task PutAsync(string name, Stream content, bool onlyIfAbsent = false, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(content);
        string path = PathOf(name), incoming = Path.Combine(_root, Incoming);
        IFileSystem creating = _files is not PhysicalFileSystem ? _files
            : new PhysicalFileSystem(DirectoryMode is { } mode ? new(mode) : FilePermissions.Like(incoming));
        CreateFolder(creating, Path.GetDirectoryName(path)!);
        if (!_files.DirectoryExists(incoming))
            DurableDirectory.Create(creating, incoming);
        string written = Path.Combine(incoming, Guid.NewGuid().ToString("N"));
        try
        {
            // An fsync blocks, so it runs on a dedicated thread.
            StorageThreads threads = new();
            await using (threads.ConfigureAwait(false))
            {
                await WriteAsync(creating, written, content, threads, cancellationToken).ConfigureAwait(false);
                RemoveLeftOvers(incoming, written);
                await threads.RunAsync("backup", () => Publish(written, path, onlyIfAbsent ? name : null))
                    .ConfigureAwait(false);
            }
        }
        finally
        {
            _files.Delete(written);
        }
    }

    /// <inheritdoc/>
    public Task<Stream> OpenReadAsync(string name, long offset = 0, long? length = null, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(offset);
        ArgumentOutOfRangeException.ThrowIfNegative(length ?? 0, nameof(length));
        cancellationToken.ThrowIfCancellationRequested();
        string path = PathOf(name);
        if (!_files.FileExists(path))
            throw new FileNotFoundException($"The store in {_root} has no object {name}.", path);
        return Task.FromResult<Stream>(new FileContent(_files.Open(path, FileOpenMode.Read), offset, length));
    }

    /// <inheritdoc/>
    public async IAsyncEnumerable<StoredObject> ListAsync(
        string prefix = "", [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(prefix);
        await Task.CompletedTask.ConfigureAwait(false);
        List<string> names = [];
        Collect(_root, "", prefix, names);
        names.Sort(StringComparer.Ordinal);
        foreach (string name in names)
        {
            cancellationToken.ThrowIfCancellationRequested();
            long bytes;
            try
            {
                using IFile file = _files.Open(PathOf(name), FileOpenMode.Read);
                bytes = file.Length;
            }
            catch (FileNotFoundException)
            {
                continue;    // deleted meanwhile
            }

            yield return new StoredObject(name, bytes);
        }
    }

    /// <inheritdoc/>
    public Task DeleteAsync(string name, CancellationToken cancellationToken = default)
    {
        cancellationToken.ThrowIfCancellationRequested();
        string path = PathOf(name);
        if (_files.FileExists(path))
        {
            _files.Delete(path);
            _files.FlushDirectory(Path.GetDirectoryName(path)!);
        }

        return Task.CompletedTask;
    }

    // The folder may be on the disk of a node, whose writers would be refused. Small objects, such as a manifest, are always written.
    private static void RequireRoom(IFileSystem files, string folder)
    {
        if (files.GetFreeBytes(folder) is < FreeBytesMin and var free)
            throw DiskErrors.DiskFull(folder, FreeBytesMin, free);
    }

    // Syncs in small steps, because one large fsync would stall every fsync of a database on the same disk.
    private static async Task WriteAsync(
        IFileSystem files, string path, Stream content, StorageThreads threads, CancellationToken cancellationToken)
    {
        using IFile file = files.Open(path, FileOpenMode.CreateNew);
        byte[] buffer = new byte[BufferBytes];
        long offset = 0, flushed = 0;
        while (true)
        {
            int bytes = await content.ReadAtLeastAsync(
                buffer, buffer.Length, throwOnEndOfStream: false, cancellationToken).ConfigureAwait(false);
            if (offset == flushed && bytes == buffer.Length && files is PhysicalFileSystem)
                RequireRoom(files, Path.GetDirectoryName(path)!);
            file.Write(buffer.AsSpan(0, bytes), offset);
            offset += bytes;
            if (bytes < buffer.Length)
                break;
            if (offset - flushed < FlushBytes)
                continue;
            await threads.RunAsync("backup", file.Flush).ConfigureAwait(false);
            flushed = offset;
        }
    }

    // A folder that exists may be from a process that was killed before its fsync. Most objects go to the same one as the last.
    private void CreateFolder(IFileSystem creating, string folder)
    {
        if (!_files.DirectoryExists(folder))
            DurableDirectory.Create(creating, folder);
        if (folder != _durableFolder)
            DurableDirectory.FlushParents(_files, folder);
        _durableFolder = folder;
    }

    private void Publish(string written, string path, string? absentName)
    {
        using (IFile file = _files.Open(written, FileOpenMode.ReadWrite))
            file.Flush();
        if (absentName is not null)
            Claim(written, path, absentName);
        else
            _files.Rename(written, path);
        _files.FlushDirectory(Path.GetDirectoryName(path)!);
    }

    // Creating a hard link fails atomically if the name is taken.
    private void Claim(string written, string path, string name)
    {
        try
        {
            if (!TryLink(written, path))
                RenameAlone(written, path);
        }
        catch (IOException error) when (_files.FileExists(path))
        {
            throw new IOException($"The store in {_root} has an object {name} already. It was left as it is.", error);
        }
    }

    // The fallback for volumes without hard links (exFAT, some shares): a lock file decides which of several writers gets the name. A lock
    // file that a crash leaves blocks the name for a day, and is not listed as an object.
    private void RenameAlone(string written, string path)
    {
        byte[] name = System.Text.Encoding.UTF8.GetBytes(Path.GetRelativePath(_root, path));
        string claim = Path.Combine(_root, Incoming, ClaimPrefix + Convert.ToHexStringLower(System.IO.Hashing.XxHash128.Hash(name)));
        _files.Open(claim, FileOpenMode.CreateNew).Dispose();
        try
        {
            if (_files.FileExists(path))
                throw new IOException($"{path} is there.");
            _files.Rename(written, path);
        }
        finally
        {
            _files.Delete(claim);
        }
    }

    private bool TryLink(string written, string path)
    {
        try
        {
            _files.HardLink(written, path);
            return true;
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException && !_files.FileExists(path))
        {
            return false;
        }
    }

    // Ages are measured against the file that was just written, because the volume's clock may be another machine's.
    private void RemoveLeftOvers(string incoming, string written)
    {
        if (_files is not PhysicalFileSystem)
            return;
        DateTime now = File.GetLastWriteTimeUtc(written);
        foreach (string path in _files.ListFiles(incoming))
        {
            string name = Path.GetFileName(path);
            string id = name.StartsWith(ClaimPrefix, StringComparison.Ordinal) ? name[ClaimPrefix.Length..] : name;
            if (Guid.TryParseExact(id, "N", out _) && now - File.GetLastWriteTimeUtc(path) > s_leftOverAge)
                _files.Delete(path);
        }
    }

    private void Collect(string folder, string under, string prefix, List<string> names)
    {
        foreach (string path in _files.ListFiles(folder))
        {
            string name = under + Path.GetFileName(path);

            // File managers and shares leave their own files, such as "manifest (1).json" or "@eaDir/x", which are ignored.
            if (name.StartsWith(prefix, StringComparison.Ordinal) && IsName(name))
                names.Add(name);
        }

        foreach (string path in _files.ListDirectories(folder))
        {
            string name = $"{under}{Path.GetFileName(path)}/";
            bool mayMatch = name.StartsWith(prefix, StringComparison.Ordinal) || prefix.StartsWith(name, StringComparison.Ordinal);
            if (name != $"{Incoming}/" && mayMatch)
                Collect(path, name, prefix, names);
        }
    }

    // Validates the name, so that it cannot escape the directory.
    private string PathOf(string name)
    {
        ArgumentException.ThrowIfNullOrEmpty(name);
        if (!IsName(name))
            throw new ArgumentException(
                $"'{name}' is not a valid object name: use letters, digits, '-', '_' and '.', in parts separated by '/'.", nameof(name));
        if (OperatingSystem.IsWindows() && Array.Find(name.Split('/'), WindowsFiles.IsReserved) is { } reserved)
            throw new ArgumentException(
                $"'{name}' is not a valid object name on Windows, where no file can be named '{reserved}'.", nameof(name));
        return Path.Combine([_root, .. name.Split('/')]);
    }

    private static bool IsName(string name) => name.Length <= NameCharactersMax && name.Split('/') is [not Incoming, ..] parts
        && Array.TrueForAll(parts, static part => part is not ("" or "." or "..")
            && part.All(static it => char.IsAsciiLetterOrDigit(it) || it is '-' or '_' or '.'));
}
