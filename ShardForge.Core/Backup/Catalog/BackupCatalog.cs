using System.Text.RegularExpressions;

namespace ShardForge.Backup.Catalog;

/// <summary>Reads and writes the manifests and markers of the backups in an object store.</summary>
/// <remarks><code>
/// chain/name/tables/…               the SSTables of a backup
/// chain/name/progress.json          where an unfinished backup can resume
/// chain/name/manifest.json          written last: it makes the backup complete
/// chain/known/name                  a marker written after the manifest, so that a lost manifest is detected
/// chain/archive/from-to-id.json     a segment's manifest; its SSTables are under chain/archive/tables/
/// chain/known-segments/from-to-id   a marker written after the segment, so that even the loss of the last one is detected
/// chain/pruned/name                 the backup is unlisted, and is kept only for a restore that is already running
/// </code>
/// A backup is deleted in the order known, manifest, tables, pruned. After a crash it is therefore either complete or not listed.
/// </remarks>
internal sealed partial class BackupCatalog(IObjectStore store)
{
    private const string ManifestName = "manifest.json", ProgressName = "progress.json", PrunedFolder = "pruned";
    public const string ArchiveFolder = "archive", KnownFolder = "known", KnownSegmentsFolder = "known-segments";
    private const int ManifestBytesMax = 256 * 1024 * 1024, MatchMillisecondsMax = 60_000;

    private static ReadOnlySpan<byte> KnownContent => "backup"u8;

    public IObjectStore Store => store;

    /// <exception cref="ConfigurationException">The chain name is invalid.</exception>
    public static void CheckChain(string chain)
    {
        if (!IsChain(chain))
            throw new ConfigurationException(
                "Chain", $"'{chain}' is not a valid chain name: use at most 100 letters, digits, '-', '_' and '.'. Nothing was written.");
    }

    private static bool IsChain(string name) => name is { Length: > 0 and <= 100 } && name[0] != '.'
        && name.All(static it => char.IsAsciiLetterOrDigit(it) || it is '-' or '_' or '.');

    public static string NameOf(Timestamp at, bool isFull, Guid id) => $"{TimeOf(at)}-{(isFull ? "full" : "incr")}-{id.ToString("N")[..8]}";

    /// <summary>Formats a timestamp as the prefix of a backup's name. The prefixes sort in timestamp order.</summary>
    public static string TimeOf(Timestamp at) =>
        string.Create(System.Globalization.CultureInfo.InvariantCulture,
            $"{at.Time.UtcDateTime:yyyyMMdd'T'HHmmss'.'fff}Z-{at.Value & ((1 << Timestamp.CounterBits) - 1):x5}");

    /// <summary>Returns the start time in a backup's name, or null if the name has another form.</summary>
    public static DateTimeOffset? BegunAt(string name) =>
        DateTimeOffset.TryParseExact(name.Split('-')[0], "yyyyMMdd'T'HHmmss'.'fff'Z'", System.Globalization.CultureInfo.InvariantCulture,
            System.Globalization.DateTimeStyles.AssumeUniversal, out DateTimeOffset begun) ? begun : null;

    public static string PathOf(string chain, string name, string part) => $"{chain}/{name}/{part}";

    public static string ManifestPath(string chain, string name) => PathOf(chain, name, ManifestName);

    /// <summary>The names of the objects in a folder of a chain, in order.</summary>
    public async Task<List<string>> NamesAsync(string chain, string folder, CancellationToken cancellationToken)
    {
        string prefix = $"{chain}/{folder}/";
        List<string> names = [];
        await foreach (StoredObject found in store.ListAsync(prefix, cancellationToken).ConfigureAwait(false))
            names.Add(found.Name[prefix.Length..]);
        return names;
    }

    /// <summary>The names of a chain's finished backups. It is one short listing, however large the chain is.</summary>
    public Task<List<string>> KnownAsync(string chain, CancellationToken cancellationToken) =>
        NamesAsync(chain, KnownFolder, cancellationToken);

    /// <summary>Lists the names of all chains.</summary>
    public async Task<List<string>> ChainsAsync(CancellationToken cancellationToken)
    {
        List<string> chains = [];
        await foreach (StoredObject found in store.ListAsync("", cancellationToken).ConfigureAwait(false))
        {
            string chain = found.Name.Split('/')[0];
            if (found.Name.Length > chain.Length && IsChain(chain) && (chains.Count == 0 || chains[^1] != chain))
                chains.Add(chain);
        }

        return chains;
    }

    /// <summary>Reads the manifests of a chain's listed backups, oldest first, and sets the corrupt ones apart.</summary>
    public async Task<ReadableChain> ReadReadableAsync(string chain, ChainContent content, CancellationToken cancellationToken)
    {
        List<BackupManifest> backups = [];
        List<CorruptBackup> damaged = [];
        foreach (string name in content.Listed)
        {
            try
            {
                backups.Add(await ReadManifestAsync(chain, name, cancellationToken).ConfigureAwait(false));
            }
            catch (CorruptionException error)
            {
                damaged.Add(new CorruptBackup(name, error));
            }
        }

        return new ReadableChain(backups, damaged);
    }

    /// <summary>Lists a chain's objects and classifies them by name, without reading them.</summary>
    /// <remarks>Pruning deletes by this list, so it leaves out what the user has put there, such as notes or a renamed copy.</remarks>
    public async Task<ChainContent> ListContentAsync(string chain, CancellationToken cancellationToken)
    {
        CheckChain(chain);
        ChainContent content = new();
        await foreach (StoredObject found in store.ListAsync(chain + "/", cancellationToken).ConfigureAwait(false))
        {
            if (found.Name.Split('/', 3) is not [_, _, _] parts || !IsOwn(parts[1], parts[2]))
                continue;
            if (parts[1] == KnownFolder)
                content.Known.Add(parts[2]);
            else if (parts[1] == PrunedFolder)
                content.Pruned.Add(parts[2]);
            else if (parts[2] == ManifestName)
                content.WithManifest.Add(parts[1]);
            else if (parts[2] == ProgressName)
                content.WithProgress.Add(parts[1]);
            content.Add(parts[1], found);
        }

        return content;
    }

    private static bool IsOwn(string folder, string rest) => folder switch
    {
        KnownFolder or PrunedFolder => BackupName.IsMatch(rest),
        ArchiveFolder or KnownSegmentsFolder => true,       // Segments are deleted by their names and manifests.
        _ => BackupName.IsMatch(folder) && (rest is ManifestName or ProgressName || TableName.IsMatch(rest)),
    };

    [GeneratedRegex(@"\A[0-9]{8}T[0-9]{6}\.[0-9]{3}Z-[0-9a-f]+-(?:full|incr)-[0-9a-f]{8}\z", RegexOptions.None, MatchMillisecondsMax)]
    private static partial Regex BackupName { get; }

    [GeneratedRegex(@"\Atables/[0-9a-f]{32}\.sst\z", RegexOptions.None, MatchMillisecondsMax)]
    private static partial Regex TableName { get; }

    /// <exception cref="CorruptionException">The manifest is corrupt or missing.</exception>
    public Task<BackupManifest> ReadManifestAsync(string chain, string name, CancellationToken cancellationToken) =>
        ReadManifestAsync(chain, name, ManifestName, cancellationToken);

    /// <summary>Reads the progress of an unfinished backup, which is a manifest of what it has written so far.</summary>
    /// <exception cref="CorruptionException">The progress file is corrupt or missing.</exception>
    public Task<BackupManifest> ReadProgressAsync(string chain, string name, CancellationToken cancellationToken) =>
        ReadManifestAsync(chain, name, ProgressName, cancellationToken);

    private async Task<BackupManifest> ReadManifestAsync(string chain, string name, string part, CancellationToken cancellationToken)
    {
        string path = PathOf(chain, name, part);
        byte[] bytes = await ReadWholeAsync(path, cancellationToken).ConfigureAwait(false);
        BackupManifest manifest = CheckedJson.Read(path, bytes, CatalogJson.Default.BackupManifest);
        if (manifest.Format != BackupManifest.CurrentFormat)
            throw new ConfigurationException(
                "Format", $"{path} has format {manifest.Format}; this build reads {BackupManifest.CurrentFormat}. Nothing was changed.");
        if (manifest.Name != name || manifest.Chain != chain)
            throw new CorruptionException(path, 0, $"it is the manifest of {manifest.Chain}/{manifest.Name}.");
        return manifest;
    }

    /// <exception cref="CorruptionException">The segment's manifest is corrupt or missing.</exception>
    public async Task<ArchiveSegment> ReadSegmentAsync(string chain, ArchiveSpan span, CancellationToken cancellationToken)
    {
        string path = $"{chain}/{ArchiveFolder}/{span.Name}";
        ArchiveSegment segment = CheckedJson.Read(
            path, await ReadWholeAsync(path, cancellationToken).ConfigureAwait(false), CatalogJson.Default.ArchiveSegment);
        if (segment.Format != ArchiveSegment.CurrentFormat)
            throw new ConfigurationException(
                "Format", $"{path} has format {segment.Format}; this build reads {ArchiveSegment.CurrentFormat}. Nothing was changed.");
        return segment.After == span.After && segment.UpTo == span.UpTo
            ? segment
            : throw new CorruptionException(path, 0, "its timestamps do not match its name.");
    }

    public async Task AddSegmentAsync(string chain, ArchiveSegment segment, CancellationToken cancellationToken)
    {
        byte[] content = CheckedJson.Write(segment, CatalogJson.Default.ArchiveSegment);
        ArchiveSpan span = ArchiveSpan.Parse(ArchiveSpan.NameOf(segment, Guid.NewGuid()))!;
        Invariant.Check((span.After, span.UpTo) == (segment.After, segment.UpTo));
        await PutOnceAsync($"{chain}/{ArchiveFolder}/{span.Name}", content, cancellationToken).ConfigureAwait(false);
        await PutOnceAsync($"{chain}/{KnownSegmentsFolder}/{span.Marker}", KnownContent.ToArray(), cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Deletes a segment with its SSTables. If its manifest is corrupt, the SSTables are left behind.</summary>
    public async Task DeleteSegmentAsync(string chain, ArchiveSpan span, CancellationToken cancellationToken)
    {
        IReadOnlyList<ManifestObject> tables = [];
        try
        {
            tables = (await ReadSegmentAsync(chain, span, cancellationToken).ConfigureAwait(false)).Objects;
        }
        catch (CorruptionException)
        {
            // Without the manifest, the segment's SSTables are unknown.
        }

        // Only the manifest names the SSTables, so it goes last, and the next pruning finishes a deletion that was interrupted.
        await store.DeleteAsync($"{chain}/{KnownSegmentsFolder}/{span.Marker}", cancellationToken).ConfigureAwait(false);
        foreach (ManifestObject table in tables)
            await store.DeleteAsync($"{chain}/{ArchiveFolder}/{table.Name}", cancellationToken).ConfigureAwait(false);
        await store.DeleteAsync($"{chain}/{ArchiveFolder}/{span.Name}", cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Completes a backup by writing its manifest and marker, after checking that its objects exist.</summary>
    /// <exception cref="IOException">An object is missing or has the wrong length, or the store failed.</exception>
    /// <exception cref="OvertakenException">Another call has finished this backup.</exception>
    public async Task AddAsync(BackupManifest manifest, CancellationToken cancellationToken)
    {
        string folder = PathOf(manifest.Chain, manifest.Name, "");
        Dictionary<string, long> there = new(StringComparer.Ordinal);
        await foreach (StoredObject found in store.ListAsync(folder, cancellationToken).ConfigureAwait(false))
            there[found.Name[folder.Length..]] = found.Bytes;
        foreach (ManifestObject part in manifest.Objects)
        {
            if (there.GetValueOrDefault(part.Name, -1) != part.Bytes)
                throw new IOException($"{folder}{part.Name} was written, but is now missing or incomplete. There is no new "
                    + "backup.");
        }

        byte[] bytes = CheckedJson.Write(manifest, CatalogJson.Default.BackupManifest);
        await PutOnceAsync(folder + ManifestName, bytes, cancellationToken).ConfigureAwait(false);
        await PutOnceAsync($"{manifest.Chain}/{KnownFolder}/{manifest.Name}", KnownContent.ToArray(), cancellationToken)
            .ConfigureAwait(false);
        if (there.ContainsKey(ProgressName))
            await TryAsync(() => store.DeleteAsync(folder + ProgressName, cancellationToken)).ConfigureAwait(false);
    }

    /// <summary>Stores the progress of an unfinished backup, as a best effort.</summary>
    public async Task NoteProgressAsync(BackupManifest soFar, CancellationToken cancellationToken)
    {
        using MemoryStream content = new(CheckedJson.Write(soFar, CatalogJson.Default.BackupManifest), writable: false);
        await TryAsync(() => store.PutAsync(
            PathOf(soFar.Chain, soFar.Name, ProgressName), content, onlyIfAbsent: false, cancellationToken)).ConfigureAwait(false);
    }

    // Ignores a failed optional change. An immutable (write-once) store refuses to replace or delete objects, and the backup is still
    // valid.
    private static async Task TryAsync(Func<Task> change)
    {
        try
        {
            await change().ConfigureAwait(false);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // The existing object is older, but still valid.
        }
    }

    /// <exception cref="CorruptionException">The marker is missing or has the wrong content.</exception>
    public async Task CheckMarkerAsync(string path, CancellationToken cancellationToken)
    {
        if (!(await ReadWholeAsync(path, cancellationToken).ConfigureAwait(false)).AsSpan().SequenceEqual(KnownContent))
            throw new CorruptionException(path, 0, "the marker has the wrong content.");
    }

    /// <summary>Lists a pruned backup again, provided that it has not been deleted yet.</summary>
    public Task UnmarkPrunedAsync(string chain, string name, CancellationToken cancellationToken) =>
        store.DeleteAsync($"{chain}/{PrunedFolder}/{name}", cancellationToken);

    /// <summary>Unlists a backup. Its objects are removed by a later <see cref="DeleteAsync"/>.</summary>
    public async Task MarkPrunedAsync(string chain, string name, DateTimeOffset now, CancellationToken cancellationToken)
    {
        using MemoryStream when = new(
            System.Text.Encoding.ASCII.GetBytes(now.ToString("O", System.Globalization.CultureInfo.InvariantCulture)), writable: false);
        await store.PutAsync($"{chain}/{PrunedFolder}/{name}", when, onlyIfAbsent: false, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Returns when a backup was unlisted, or null if that marker is corrupt.</summary>
    public async Task<DateTimeOffset?> PrunedSinceAsync(string chain, string name, CancellationToken cancellationToken)
    {
        try
        {
            string text = System.Text.Encoding.ASCII.GetString(
                await ReadWholeAsync($"{chain}/{PrunedFolder}/{name}", cancellationToken).ConfigureAwait(false));
            return DateTimeOffset.TryParseExact(text, "O", System.Globalization.CultureInfo.InvariantCulture,
                System.Globalization.DateTimeStyles.None, out DateTimeOffset since) ? since : null;
        }
        catch (CorruptionException)
        {
            return null;
        }
    }

    public async Task DeleteAsync(string chain, string name, ChainContent content, CancellationToken cancellationToken)
    {
        await store.DeleteAsync($"{chain}/{KnownFolder}/{name}", cancellationToken).ConfigureAwait(false);
        await store.DeleteAsync(PathOf(chain, name, ManifestName), cancellationToken).ConfigureAwait(false);
        foreach (StoredObject part in content.ObjectsOf(name))
            await store.DeleteAsync(part.Name, cancellationToken).ConfigureAwait(false);
        await store.DeleteAsync($"{chain}/{PrunedFolder}/{name}", cancellationToken).ConfigureAwait(false);
    }

    // Writes a new object. An existing one comes from this same write, whose response was lost and which the store or a proxy retried, or
    // from a call that has resumed the same backup.
    private async Task PutOnceAsync(string path, byte[] content, CancellationToken cancellationToken)
    {
        try
        {
            using MemoryStream stream = new(content, writable: false);
            await store.PutAsync(path, stream, onlyIfAbsent: true, cancellationToken).ConfigureAwait(false);
        }
        catch (IOException error)
        {
            if (await TryReadAsync(path, cancellationToken).ConfigureAwait(false) is not { } found)
                throw;
            if (found.AsSpan().SequenceEqual(content))
                return;
            if (!content.AsSpan().StartsWith(found))
                throw new OvertakenException(path, error);

            // If a store is not atomic after all, a partial object would look like permanent corruption, so try to delete it.
            await TryAsync(() => store.DeleteAsync(path, cancellationToken)).ConfigureAwait(false);
            throw;
        }
    }

    private async Task<byte[]?> TryReadAsync(string path, CancellationToken cancellationToken)
    {
        try
        {
            return await ReadWholeAsync(path, cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error) when (error is IOException or CorruptionException)
        {
            return null;
        }
    }

    private async Task<byte[]> ReadWholeAsync(string path, CancellationToken cancellationToken)
    {
        try
        {
            Stream stream = await store.OpenReadAsync(path, cancellationToken: cancellationToken).ConfigureAwait(false);
            await using (stream.ConfigureAwait(false))
                return await ReadAllAsync(path, stream, cancellationToken).ConfigureAwait(false);
        }
        catch (FileNotFoundException error)
        {
            throw new CorruptionException(path, 0, "the chain lists this object, but it is missing.", error);
        }
    }

    private static async Task<byte[]> ReadAllAsync(string path, Stream stream, CancellationToken cancellationToken)
    {
        using MemoryStream all = new();
        byte[] buffer = new byte[64 * 1024];
        for (int bytes; (bytes = await stream.ReadAsync(buffer, cancellationToken).ConfigureAwait(false)) > 0;)
        {
            await all.WriteAsync(buffer.AsMemory(0, bytes), cancellationToken).ConfigureAwait(false);
            if (all.Length > ManifestBytesMax)
                throw new CorruptionException(path, all.Length, $"a manifest has at most {ManifestBytesMax:N0} bytes.");
        }

        return all.ToArray();
    }
}
