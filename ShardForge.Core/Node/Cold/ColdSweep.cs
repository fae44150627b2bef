using System.Globalization;
using ShardForge.Backup;
using ShardForge.Backup.Stores;
using ShardForge.Storage;
using ShardForge.Storage.Lsm.Cold;

namespace ShardForge.Node.Cold;

/// <summary>Compares a node's objects with its stubs, and deletes those that no stub has named for a day. One caller at a time.</summary>
/// <remarks>
/// <para>A copy of a data directory has the same ids and stubs as the original, so each would delete objects that the other needs. So a
/// node keeps an <i>owner marker</i>, the object <c>owner-PLACE-RANDOM</c>, and deletes nothing while it sees a marker that is not its own
/// (R268). A marker is its own if its ledger lists it, and it names the directory's <see cref="DirectoryPlace"/>, or none as in 0.6.</para>
/// <para>A snapshot that is mounted in the original's place knows the marker of its moment. So the marker is replaced whenever the
/// directory moves on: at the start, before and after uploads, every hour, and at a graceful stop. A running node also writes a new one
/// when its marker is gone.</para>
/// <para>A snapshot of a stopped original sees no other marker. So an object's name begins with the timestamp from which its writer owned
/// the store, unless that is 0, and a run deletes only the objects that its <see cref="StoreOwnership"/> covers.</para>
/// <para>Uploads run in the same loop, so an object without a stub is never about to get one. A stub that moves between directories can
/// escape one scan, but a deletion needs every scan of a day to miss it, or two in a row during a purge.</para>
/// </remarks>
internal sealed class ColdSweep(NodeCore core, OpenReplicas replicas, IObjectStore store, ColdObjects objects, string prefix)
{
    public const string MarkerStem = "owner-";

    private const int StampDigits = 16, RandomDigits = 32;

    private static readonly TimeSpan s_grace = TimeSpan.FromDays(1), s_listTimeout = TimeSpan.FromMinutes(10);

    /// <summary>A sweep replaces an older marker. This is less than the time between two sweeps.</summary>
    private static readonly TimeSpan s_markerAge = TimeSpan.FromMinutes(30);

    private readonly string _markerPrefix = prefix + MarkerStem;
    private ColdLedger? _ledger;
    private bool _isPostponed;
    private volatile ulong[] _keptStamps = [];
    private string? _marker;
    private DateTimeOffset _markedAt;

    /// <summary>A marker of another copy of this directory, or null. Any thread may read it.</summary>
    public string? ForeignMarker { get; private set; }

    /// <summary>The stubs whose objects are not in the store. Any thread may read the list.</summary>
    public IReadOnlyList<ColdStub> Lost { get; private set; } = [];

    /// <summary>When the next object may be deleted, or null if none is waiting.</summary>
    public DateTimeOffset? NextDeletion { get; private set; }

    /// <summary>The number of objects that no stub names, but that the original of this directory may need. Thread-safe.</summary>
    public int KeptCount => _keptStamps.Count(stamp => stamp < core.Ownership.Since);

    /// <summary>Whether the last sweep left unnamed objects alone for a reason that is over: a closed replica, or no ownership.</summary>
    public bool CanCatchUp => (_isPostponed && AreAllOpen()) || (_keptStamps is [.., ulong newest] && newest >= core.Ownership.Since);

    /// <summary>Returns a name for an upload, which no earlier run of the node has used.</summary>
    public string NewName() => core.Ownership.Since is > 0 and ulong since ? $"{since:x16}{NewRandom()}" : NewRandom();

    /// <summary>Whether a stub has been written since the marker.</summary>
    public bool IsMarkerOutdated { get; set; }

    public bool HasMarker => _marker is not null;

    /// <summary>Writes the ledger and a new marker, and deletes the earlier ones.</summary>
    public async Task RenewMarkerAsync(CancellationToken cancellationToken)
    {
        ColdLedger ledger = await LoadAsync().ConfigureAwait(false);
        string marker = $"{_markerPrefix}{core.Location.Place}-{NewRandom()}";
        ledger.Markers.Add(marker);
        await BlockAsync(ledger.Save).ConfigureAwait(false);
        await ColdObjects.CallAsync(async token =>
        {
            using MemoryStream content = new([1]);
            await store.PutAsync(marker, content, onlyIfAbsent: false, token).ConfigureAwait(false);
        }, ColdObjects.Timeout, cancellationToken).ConfigureAwait(false);
        await RemoveMarkersAsync(ledger, kept: 1, cancellationToken).ConfigureAwait(false);
        (_marker, _markedAt, IsMarkerOutdated) = (marker, core.Config.TimeProvider.GetUtcNow(), false);
    }

    /// <summary>Finds out whether another copy of this directory has taken this run's marker for its own, and has deleted it.</summary>
    public async Task<bool> HasLostMarkerAsync() => _marker is { } own && !await ExistsAsync(own).ConfigureAwait(false);

    /// <summary>Finds out, without listing the store, whether a problem that the last sweep found may be over.</summary>
    public async Task<bool> MayHaveRecoveredAsync() => (ForeignMarker is { } marker && !await ExistsAsync(marker).ConfigureAwait(false))
        || (Lost is [var stub, ..] && (!core.Location.Files.FileExists(stub.Path) || await ExistsAsync(stub.Name).ConfigureAwait(false)));

    /// <summary>Lists the stubs and the objects, and deletes what is due. Returns false if something forbids deletions now.</summary>
    /// <param name="isPurge">Whether an object is due as soon as a second sweep finds it without a stub.</param>
    public async Task<bool> RunAsync(bool isPurge)
    {
        ColdLedger ledger = await LoadAsync().ConfigureAwait(false);
        bool isWhole = AreAllOpen();
        StubScan scan = null!;
        await BlockAsync(() => scan = StubScan.Of(core.Location.Files, Roots(), core.Stopping)).ConfigureAwait(false);
        _isPostponed = !isWhole || !AreAllOpen();
        if (scan.Named.Keys.FirstOrDefault(IsOwn) is { } named)
            objects.NoteObject(named);
        HashSet<string> listed = await ColdObjects.CallAsync(token => ListAsync(store, prefix, token), s_listTimeout, core.Stopping)
            .ConfigureAwait(false);
        HashSet<string> tables = new(listed.Where(IsUpload), StringComparer.Ordinal);
        ColdStub[] lost = [.. scan.Named.Values.Where(stub => IsOwn(stub.Name) && !tables.Contains(stub.Name))];
        if (lost.Length > 0 && tables.Count == 0)
        {
            objects.NoteEmpty(prefix);
            throw new IOException($"The store has none of the objects below {prefix}.");
        }

        Lost = lost;
        ForeignMarker = listed.FirstOrDefault(name => IsMarker(name) && !ledger.Markers.Contains(name));
        if (_marker is not null && !listed.Contains(_marker))
            _marker = null;
        DateTimeOffset now = core.Config.TimeProvider.GetUtcNow();
        if (tables.Count > 0 && (_marker is null || (now - _markedAt).Duration() >= s_markerAge))
            await RenewMarkerAsync(core.Stopping).ConfigureAwait(false);

        bool mayDelete = ForeignMarker is null && !_isPostponed && scan.Error is null;
        foreach (string name in ledger.Unnamed.Keys.Where(name => ForeignMarker is not null || !IsUnnamed(name)).ToArray())
            ledger.Unnamed.Remove(name);
        string[] due = [.. ledger.Unnamed.Where(each => isPurge || now - each.Value >= s_grace).Select(static each => each.Key)];

        // What an owner has put into the ledger is not named by a later snapshot either, so any run may delete it.
        List<ulong> kept = [];
        foreach (string name in tables.Where(name => mayDelete && IsUnnamed(name) && !ledger.Unnamed.ContainsKey(name)))
        {
            if (StampOf(name) >= core.Ownership.Since)
                ledger.Unnamed.Add(name, now);
            else
                kept.Add(StampOf(name));
        }

        _keptStamps = [.. kept.Order()];
        if (mayDelete)
            tables.ExceptWith(await DeleteDueAsync(ledger, scan, due).ConfigureAwait(false));
        NextDeletion = mayDelete && ledger.Unnamed.Count > 0 ? ledger.Unnamed.Values.Min() + s_grace : null;

        bool isEmpty = tables.Count == 0 && scan.Named.Count == 0 && mayDelete;
        if (isEmpty)
            await RemoveMarkersAsync(ledger, kept: 0, core.Stopping).ConfigureAwait(false);
        await BlockAsync(isEmpty && core.Config.ColdStorage!.BringBack ? ledger.Delete : ledger.Save).ConfigureAwait(false);
        if (scan.Error is { } error)
            throw new IOException($"No objects are deleted while a stub may be unreadable: {error.Message}", error);
        return mayDelete && kept.Count == 0;

        bool IsUnnamed(string name) => tables.Contains(name) && !scan.Named.ContainsKey(name);
    }

    public static async Task<HashSet<string>> ListAsync(IObjectStore source, string start, CancellationToken cancellationToken)
    {
        HashSet<string> names = new(StringComparer.Ordinal);
        await foreach (StoredObject found in source.ListAsync(start, cancellationToken).ConfigureAwait(false))
            names.Add(found.Name);
        return names;
    }

    private static async Task BlockAsync(Action work)
    {
        StorageThreads threads = new();
        await using (threads.ConfigureAwait(false))
            await threads.RunAsync("cold storage", work).ConfigureAwait(false);
    }

    private string NewRandom() => $"{core.Random.NextGuid($"run {core.Directory.Identity.OpenCount}"):N}";

    private ulong StampOf(string upload) => upload.Length - prefix.Length - ColdStore.TableSuffix.Length != StampDigits + RandomDigits ? 0
        : ulong.Parse(upload.AsSpan(prefix.Length, StampDigits), NumberStyles.HexNumber, CultureInfo.InvariantCulture);

    private bool IsOwn(string name) => name.StartsWith(prefix, StringComparison.Ordinal);

    // A copy that the user has put under the prefix, such as "saved/x.sst", has another kind of name.
    private bool IsUpload(string name) =>
        ColdStore.IsTable(name) && name[prefix.Length..^ColdStore.TableSuffix.Length].All(char.IsAsciiHexDigit);

    private bool IsMarker(string name) => name.StartsWith(_markerPrefix, StringComparison.Ordinal);

    // The stubs of a replica that is not open may be on a disk that is missing.
    private bool AreAllOpen() => core.Metadata.State.ReplicasOn(core.NodeId)
        .All(replica => replica.Shard == ShardId.Metadata || replicas.FindShard(replica.Shard) is { Fault: null });

    // Each disk with replicas also has the checkpoints and snapshots that link to their files.
    private string[] Roots() =>
    [
        .. core.Location.ShardFolders.Concat(replicas.Shards.Select(static replica => Path.GetDirectoryName(replica.Options.Directory)!))
            .Distinct(StringComparer.Ordinal)
            .SelectMany(static shards => new[] { shards, Path.Combine(Path.GetDirectoryName(shards)!, "tmp") }),
    ];

    private async Task<ColdLedger> LoadAsync()
    {
        if (_ledger is not null)
            return _ledger;
        ColdLedger ledger = new(core.Location.Files, core.Location.Path);
        await BlockAsync(ledger.Load).ConfigureAwait(false);
        ledger.Markers.RemoveAll(name => name[(name.LastIndexOf('/') + 1)..].Split('-') is [_, string place, _]
            && place != core.Location.Place);
        return _ledger = ledger;
    }

    private Task CallAsync(Func<CancellationToken, Task> call) => ColdObjects.CallAsync(call, ColdObjects.Timeout, core.Stopping);

    private async Task<bool> ExistsAsync(string name)
    {
        try
        {
            await CallAsync(async token =>
                await (await store.OpenReadAsync(name, 0, 1, token).ConfigureAwait(false)).DisposeAsync().ConfigureAwait(false))
                .ConfigureAwait(false);
            return true;
        }
        catch (FileNotFoundException)
        {
            return false;
        }
    }

    private async Task RemoveMarkersAsync(ColdLedger ledger, int kept, CancellationToken cancellationToken)
    {
        _marker = null;
        while (ledger.Markers.Count > kept)
        {
            string old = ledger.Markers[0];
            await ColdObjects.CallAsync(token => store.DeleteAsync(old, token), ColdObjects.Timeout, cancellationToken)
                .ConfigureAwait(false);
            ledger.Markers.RemoveAt(0);
        }
    }

    private async Task<string[]> DeleteDueAsync(ColdLedger ledger, StubScan scan, string[] due)
    {
        if (due.Length == 0)
            return due;

        // A stub whose removal is not durable would come back after a power failure.
        await BlockAsync(() =>
        {
            foreach (string directory in scan.Directories.Concat(Roots()).Where(core.Location.Files.DirectoryExists))
                scan.Try(() => core.Location.Files.FlushDirectory(directory));
        }).ConfigureAwait(false);
        if (scan.Error is not null)
            return [];
        foreach (string name in due)
        {
            await CallAsync(token => store.DeleteAsync(name, token)).ConfigureAwait(false);
            ledger.Unnamed.Remove(name);
        }

        return due;
    }
}
