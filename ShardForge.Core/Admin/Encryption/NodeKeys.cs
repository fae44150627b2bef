using ShardForge.Common;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Admin.Encryption;

/// <summary>The unwrapped data keys of a directory, its file <c>keys</c>, and the file system that encrypts with them (R262).</summary>
/// <remarks><code>
/// step of a start                                           after a crash at this point
/// 1. unwrap the keys, or make and wrap the first            nothing has changed
/// 2. wrap them again if an earlier key of the host did it   nothing has changed
/// 3. under the directory's lock, write keys                 the key is needed, and no file uses it yet
/// 4. flag the identity                                      older versions refuse the directory
/// </code>
/// A purge adds a key and drops the others. Those calls must not overlap.
/// </remarks>
internal sealed class NodeKeys
{
    private readonly HostKeys _host;
    private readonly string _directory;
    private readonly Lock _writeGate = new();
    private KeyFile? _stored;
    private KeyFile _file;
    private bool _needsWrapping;

    private NodeKeys(HostKeys host, IFileSystem stored, string directory, KeyFile file, IReadOnlyList<DataKey> keys)
    {
        (_host, _directory, _file) = (host, directory, file);
        Files = new SealedFileSystem(stored, new KeyRing(keys, file.AllowsPlain));
    }

    public SealedFileSystem Files { get; }

    /// <summary>Unwraps the keys of a directory, or returns null if it is not encrypted. Changes nothing, and takes no lock.</summary>
    /// <exception cref="ConfigurationException">The host's key is wrong or missing, or the file <c>keys</c> is lost.</exception>
    public static async Task<NodeKeys?> UnlockAsync(
        IFileSystem stored, string directory, HostKeys? host, CancellationToken cancellationToken)
    {
        if (Read(stored, directory) is not { } file)
            return null;
        if (host is null)
            throw KeyIsMissing(directory, file);
        List<(DataKey Key, bool IsPresent)> keys = [];
        foreach (KeyFile.Entry entry in file.Entries)
            keys.Add(await host.UnwrapAsync(entry, directory, cancellationToken).ConfigureAwait(false));

        // An older version may have used the directory after a crash between steps 3 and 4.
        bool allowsPlain = file.AllowsPlain || NodeIdentity.Read(stored, directory) is { IsEncrypted: false };
        return new(host, stored, directory, file with { AllowsPlain = allowsPlain }, keys.ConvertAll(static each => each.Key))
        {
            _stored = file,
            _needsWrapping = keys.Exists(static each => !each.IsPresent),
        };
    }

    /// <exception cref="ConfigurationException">The directory is encrypted.</exception>
    public static void RequirePlain(IFileSystem stored, string directory)
    {
        if (Read(stored, directory) is { } file)
            throw KeyIsMissing(directory, file);
    }

    /// <summary>Makes the first data key of a directory. <see cref="Store"/> writes it.</summary>
    public static async Task<NodeKeys> CreateAsync(IFileSystem stored, string directory, HostKeys host, CancellationToken cancellationToken)
    {
        string path = Path.Combine(directory, KeyFile.Name);
        if (Array.Find([path, path + ".new"], stored.DirectoryExists) is not null || stored.FileExists(path))
        {
            throw new ConfigurationException(
                "DataDirectory", $"DataDirectory has {path}, which an encrypted node would replace. Move it away. Nothing was changed.");
        }

        DataKey key = DataKey.New();
        KeyFile.Entry entry = await host.WrapAsync(key, waits: true, cancellationToken).ConfigureAwait(false);
        bool isUsed = stored.FileExists(Path.Combine(directory, "node"))
            || stored.ListFiles(Path.Combine(directory, "log")).Any(LogSegmentStore.IsSegment);
        return new(host, stored, directory, new KeyFile([entry], AllowsPlain: isUsed), [key]);
    }

    /// <summary>
    /// Wraps the data keys with the host's present key, if an earlier one has wrapped them. <see cref="Store"/> writes them.
    /// </summary>
    public async Task WrapAgainAsync(CancellationToken cancellationToken)
    {
        if (!_needsWrapping)
            return;
        List<KeyFile.Entry> entries = [];
        foreach (DataKey key in Files.Keys.Keys)
            entries.Add(await _host.WrapAsync(key, waits: true, cancellationToken).ConfigureAwait(false));
        (_file, _needsWrapping) = (_file with { Entries = entries }, false);
    }

    /// <summary>Makes the keys and the identity's flag durable, before the first file is written. Blocks.</summary>
    /// <exception cref="ConfigurationException">The directory is in use, or another process has changed its keys.</exception>
    public void Store()
    {
        IFileSystem stored = Files.Stored;
        using DirectoryLock held = DirectoryLock.Take(stored, _directory, "DataDirectory");
        held.Keep();
        if (!KeyFile.AreSame(Read(stored, _directory), _stored))
        {
            throw new ConfigurationException(
                "DataDirectory", $"Another process has changed the keys of {_directory} during this start. Open the node again.");
        }

        // A process that was killed may have renamed the file without an fsync of the directory.
        if (KeyFile.AreSame(_file, _stored))
            stored.FlushDirectory(_directory);
        else
            Write(_file, Files.Keys);
        if (NodeIdentity.Read(stored, _directory) is { IsEncrypted: false } identity)
            identity.Write(Files, _directory);
    }

    /// <summary>Begins a new data key, which all later files use. It is durable before the first of them is created.</summary>
    /// <exception cref="IOException">The key service is down, or the file cannot be written.</exception>
    public async Task AddKeyAsync(CancellationToken cancellationToken)
    {
        DataKey key = DataKey.New();
        KeyFile.Entry entry = await _host.WrapAsync(key, waits: false, cancellationToken).ConfigureAwait(false);
        await ThreadPoolYield.OffLoop();
        Write(_file with { Entries = [.. _file.Entries, entry] }, Files.Keys with { Keys = [.. Files.Keys.Keys, key] });
    }

    /// <summary>Drops all keys but the newest, and refuses plain files from now on. No file may need them. Blocks.</summary>
    public void DropOlder() => Write(new KeyFile([_file.Entries[^1]], AllowsPlain: false), new([Files.Keys.Newest], AllowsPlain: false));

    /// <summary>Writes the file again from memory, if <paramref name="isCorrupt"/> says so of its reading. Blocks.</summary>
    public void Scrub(Func<Action, bool> isCorrupt)
    {
        lock (_writeGate)
        {
            if (isCorrupt(() => _ = KeyFile.Read(Files.Stored, _directory)
                ?? throw new CorruptionException(Path.Combine(_directory, KeyFile.Name), 0, "it is missing.")))
                _file.Write(Files.Stored, _directory);
        }
    }

    private static KeyFile? Read(IFileSystem stored, string directory)
    {
        string path = Path.Combine(directory, KeyFile.Name);
        try
        {
            if (!KeyFile.Exists(stored, directory) && NodeIdentity.Read(stored, directory) is not { IsEncrypted: true })
                return null;
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            throw new ConfigurationException(
                "DataDirectory", $"DataDirectory {directory} cannot be read: {error.Message}. Nothing was changed.", error);
        }

        try
        {
            return KeyFile.Read(stored, directory) ?? throw Lost("is missing.", null);
        }
        catch (Exception error) when (error is CorruptionException or InvalidDataException or IOException or UnauthorizedAccessException)
        {
            throw Lost($"cannot be read: {error.Message}", error);
        }

        ConfigurationException Lost(string why, Exception? error) => new("Encryption",
            $"{directory} is encrypted, and {path} with its data keys {why} Put a copy of that file back, replace the node, or restore "
            + "a backup. Nothing was changed.", error);
    }

    private static ConfigurationException KeyIsMissing(string directory, KeyFile file) => new("Encryption",
        $"{directory} is encrypted ('{file.Entries[^1].WrappedBy}'), and no passphrase or key was given. Set Encryption, or for the "
        + "command the variable ShardForge__Encryption__Passphrase. Nothing was changed.");

    private void Write(KeyFile file, KeyRing ring)
    {
        lock (_writeGate)
        {
            file.Write(Files.Stored, _directory);
            (_stored, _file, Files.Keys) = (file, file, ring);
        }
    }
}
