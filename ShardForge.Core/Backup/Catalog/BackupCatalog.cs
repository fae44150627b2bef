namespace ShardForge.Backup.Catalog;

/// <summary>The backups of a store, and where the objects of each lie.</summary>
/// <remarks><code>
/// chain/name/tables/…         what is backed up
/// chain/name/progress.json    of one that is not finished: where to go on
/// chain/name/manifest.json    last: now it is a backup
/// chain/known/name            after that: says that there is one, so that a manifest that got lost is damage and not a backup that never was
/// chain/archive/from-to-id.json   every change between two moments, with its tables under chain/archive/tables/
/// chain/known-segments/from-to-id after the segment: says that it was written, so that its loss is noticed, also at the archive's end
/// chain/pruned/name           it is to be deleted: no longer listed, and still there for a restore that began before
/// </code>
/// Deleted is in the order known, manifest, tables, pruned: whatever a crash leaves is either whole or not listed.</remarks>
internal sealed class BackupCatalog(IObjectStore store)
{
    private const string ManifestName = "manifest.json", ProgressName = "progress.json", PrunedFolder = "pruned";
    public const string ArchiveFolder = "archive", KnownFolder = "known", KnownSegmentsFolder = "known-segments";
    private const int ManifestBytesMax = 256 * 1024 * 1024;

    private static ReadOnlySpan<byte> KnownContent => "backup"u8;

    public IObjectStore Store => store;

    /// <exception cref="ConfigurationException">It cannot be one.</exception>
    public static void CheckChain(string chain)
    {
        if (!IsChain(chain))
            throw new ConfigurationException(
                "Chain", $"'{chain}' is no name of a chain: letters, digits, '-', '_' and '.', 100 at most. Nothing was written.");
    }

    private static bool IsChain(string name) => name is { Length: > 0 and <= 100 } && name[0] != '.'
        && name.All(static it => char.IsAsciiLetterOrDigit(it) || it is '-' or '_' or '.');

    public static string NameOf(Timestamp at, bool isFull, Guid id) => $"{TimeOf(at)}-{(isFull ? "full" : "incr")}-{id.ToString("N")[..8]}";

    /// <summary>What the names of backups begin with that were begun at a moment: their order is that of the moments.</summary>
    public static string TimeOf(Timestamp at) =>
        string.Create(System.Globalization.CultureInfo.InvariantCulture,
            $"{at.Time.UtcDateTime:yyyyMMdd'T'HHmmss'.'fff}Z-{at.Value & ((1 << Timestamp.CounterBits) - 1):x5}");

    /// <summary>When a backup was begun, as its name says; null: it is no backup's.</summary>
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

    /// <summary>Names of all chains.</summary>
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

    /// <summary>The listed backups of a chain in the order of their moments, with those whose manifests are corrupt apart.</summary>
    public async Task<ReadableChain> ReadReadableAsync(string chain, ChainContent content, CancellationToken cancellationToken)
    {
        List<BackupManifest> backups = [];
        List<DamagedBackup> damaged = [];
        foreach (string name in content.Listed)
        {
            try
            {
                backups.Add(await ReadManifestAsync(chain, name, cancellationToken).ConfigureAwait(false));
            }
            catch (CorruptionException error)
            {
                damaged.Add(new DamagedBackup(name, error));
            }
        }

        return new ReadableChain(backups, damaged);
    }

    /// <summary>What lies in a chain, by the names of its objects alone.</summary>
    public async Task<ChainContent> LookAsync(string chain, CancellationToken cancellationToken)
    {
        CheckChain(chain);
        ChainContent content = new();
        await foreach (StoredObject found in store.ListAsync(chain + "/", cancellationToken).ConfigureAwait(false))
        {
            string[] parts = found.Name.Split('/', 3);
            if (parts.Length == 3 && parts[1] == KnownFolder)
                content.Known.Add(parts[2]);
            else if (parts.Length == 3 && parts[1] == PrunedFolder)
                content.Pruned.Add(parts[2]);
            else if (parts.Length == 3 && parts[2] == ManifestName)
                content.WithManifest.Add(parts[1]);
            else if (parts.Length == 3 && parts[2] == ProgressName)
                content.WithProgress.Add(parts[1]);
            if (parts.Length == 3)
                content.Add(parts[1], found);
        }

        return content;
    }

    /// <exception cref="CorruptionException">It is damaged, or lost.</exception>
    public Task<BackupManifest> ReadManifestAsync(string chain, string name, CancellationToken cancellationToken) =>
        ReadManifestAsync(chain, name, ManifestName, cancellationToken);

    /// <summary>How far a backup is that was not finished: the manifest that it would have if it ended there.</summary>
    /// <exception cref="CorruptionException">It is damaged, or lost.</exception>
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

    /// <exception cref="CorruptionException">It is damaged, or lost.</exception>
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
            : throw new CorruptionException(path, 0, "it is of other moments than its name says.");
    }

    public async Task AddSegmentAsync(string chain, ArchiveSegment segment, CancellationToken cancellationToken)
    {
        byte[] content = CheckedJson.Write(segment, CatalogJson.Default.ArchiveSegment);
        ArchiveSpan span = ArchiveSpan.Parse(ArchiveSpan.NameOf(segment, Guid.NewGuid()))!;
        Invariant.Check((span.After, span.UpTo) == (segment.After, segment.UpTo));
        await PutOnceAsync($"{chain}/{ArchiveFolder}/{span.Name}", content, cancellationToken).ConfigureAwait(false);
        await PutOnceAsync($"{chain}/{KnownSegmentsFolder}/{span.Marker}", KnownContent.ToArray(), cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Removes a segment with its tables; those of one that is damaged stay.</summary>
    public async Task DeleteSegmentAsync(string chain, ArchiveSpan span, CancellationToken cancellationToken)
    {
        IReadOnlyList<ManifestObject> tables = [];
        try
        {
            tables = (await ReadSegmentAsync(chain, span, cancellationToken).ConfigureAwait(false)).Objects;
        }
        catch (CorruptionException)
        {
            // Which tables it had is not known.
        }

        await store.DeleteAsync($"{chain}/{KnownSegmentsFolder}/{span.Marker}", cancellationToken).ConfigureAwait(false);
        await store.DeleteAsync($"{chain}/{ArchiveFolder}/{span.Name}", cancellationToken).ConfigureAwait(false);
        foreach (ManifestObject table in tables)
            await store.DeleteAsync($"{chain}/{ArchiveFolder}/{table.Name}", cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Makes a backup of what was written under its name.</summary>
    /// <exception cref="IOException">An object of it is not in the store, or not whole; or the store failed.</exception>
    public async Task AddAsync(BackupManifest manifest, CancellationToken cancellationToken)
    {
        string folder = PathOf(manifest.Chain, manifest.Name, "");
        Dictionary<string, long> there = new(StringComparer.Ordinal);
        await foreach (StoredObject found in store.ListAsync(folder, cancellationToken).ConfigureAwait(false))
            there[found.Name[folder.Length..]] = found.Bytes;
        foreach (ManifestObject part in manifest.Objects)
        {
            if (there.GetValueOrDefault(part.Name, -1) != part.Bytes)
                throw new IOException($"{folder}{part.Name} was written, and is not in the store any more, or not whole. There is no new "
                    + "backup.");
        }

        byte[] bytes = CheckedJson.Write(manifest, CatalogJson.Default.BackupManifest);
        await PutOnceAsync(folder + ManifestName, bytes, cancellationToken).ConfigureAwait(false);
        await PutOnceAsync($"{manifest.Chain}/{KnownFolder}/{manifest.Name}", KnownContent.ToArray(), cancellationToken)
            .ConfigureAwait(false);
        if (there.ContainsKey(ProgressName))
            await TryAsync(() => store.DeleteAsync(folder + ProgressName, cancellationToken)).ConfigureAwait(false);
    }

    /// <summary>Notes how far a backup is.</summary>
    public async Task NoteProgressAsync(BackupManifest soFar, CancellationToken cancellationToken)
    {
        using MemoryStream content = new(CheckedJson.Write(soFar, CatalogJson.Default.BackupManifest), writable: false);
        await TryAsync(() => store.PutAsync(
            PathOf(soFar.Chain, soFar.Name, ProgressName), content, onlyIfAbsent: false, cancellationToken)).ConfigureAwait(false);
    }

    // A backup is as good without its note. A store that lets nobody replace or delete objects, so that an intruder cannot, refuses it.
    private static async Task TryAsync(Func<Task> change)
    {
        try
        {
            await change().ConfigureAwait(false);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // What stands there is from before, and still true.
        }
    }

    /// <exception cref="CorruptionException">It does not say what it said.</exception>
    public async Task CheckMarkerAsync(string path, CancellationToken cancellationToken)
    {
        if (!(await ReadWholeAsync(path, cancellationToken).ConfigureAwait(false)).AsSpan().SequenceEqual(KnownContent))
            throw new CorruptionException(path, 0, "it does not say that there is a backup.");
    }

    /// <summary>Puts a backup that is not deleted yet on the list again.</summary>
    public Task UnmarkPrunedAsync(string chain, string name, CancellationToken cancellationToken) =>
        store.DeleteAsync($"{chain}/{PrunedFolder}/{name}", cancellationToken);

    /// <summary>Takes a backup off the list; its objects go with a later <see cref="DeleteAsync"/>.</summary>
    public async Task MarkPrunedAsync(string chain, string name, DateTimeOffset now, CancellationToken cancellationToken)
    {
        using MemoryStream when = new(
            System.Text.Encoding.ASCII.GetBytes(now.ToString("O", System.Globalization.CultureInfo.InvariantCulture)), writable: false);
        await store.PutAsync($"{chain}/{PrunedFolder}/{name}", when, onlyIfAbsent: false, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>When a backup was taken off the list; null: that is damaged.</summary>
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

    // Names are drawn at random, so what is there already can only be what was written here: by a request whose answer got lost, and which
    // the store or a proxy then repeated.
    private async Task PutOnceAsync(string path, byte[] content, CancellationToken cancellationToken)
    {
        try
        {
            using MemoryStream stream = new(content, writable: false);
            await store.PutAsync(path, stream, onlyIfAbsent: true, cancellationToken).ConfigureAwait(false);
        }
        catch (IOException)
        {
            if (await HasAsync(path, content, cancellationToken).ConfigureAwait(false))
                return;

            // Half of it, from a store that is not as good as its word, would be damage for ever.
            await TryAsync(() => store.DeleteAsync(path, cancellationToken)).ConfigureAwait(false);
            throw;
        }
    }

    private async Task<bool> HasAsync(string path, byte[] content, CancellationToken cancellationToken)
    {
        try
        {
            return (await ReadWholeAsync(path, cancellationToken).ConfigureAwait(false)).AsSpan().SequenceEqual(content);
        }
        catch (Exception error) when (error is IOException or CorruptionException)
        {
            return false;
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
            throw new CorruptionException(path, 0, "the chain has it, and the object is missing.", error);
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
