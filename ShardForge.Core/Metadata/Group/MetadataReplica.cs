using System.Globalization;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Timestamps;
using ShardForge.Replication.Locks;

namespace ShardForge.Metadata.Group;

/// <summary>
/// This node's replica of the metadata group. It applies commands, checkpoints its state, proposes commands as the leader, and hosts the
/// timestamp oracle.
/// </summary>
/// <remarks>
/// <code>
/// shards/&lt;replica&gt;/&lt;generation&gt;/meta   the MetadataImage at some applied index;
///                                      if the file is missing, the state is the formation record at index 0
/// </code>
/// The state is a few KiB, so each checkpoint writes all of it: periodically, when the log asks for compaction, and at a clean close.
/// Durability comes from the node log, which is released only up to an image that is on disk (R32).
/// <para>Open the replica, open a Raft group with it, and then <see cref="Attach"/> that group. The caller disposes the group before the
/// replica.</para>
/// <para>The class is thread-safe. The lock covers only work in memory and the non-blocking <see cref="IRaftGroup.TryPropose"/>. Waiters
/// and events are completed outside it.</para>
/// </remarks>
internal sealed partial class MetadataReplica : IRaftStateMachine, IOracleGroup, IAsyncDisposable
{
    private readonly MetadataReplicaOptions _options;
    private readonly Lock _gate = new();
    private IRaftGroup? _group;
    private RaftStatus? _status;
    private MetadataImage _image;
    private long _generation;

    /// <summary>The term in which this replica is the serving leader, or 0. It is read without the lock.</summary>
    private long _servingTerm;

    /// <summary>The term of the oracle's last window, or that of an image that has it.</summary>
    private Term _windowTerm;

    /// <summary>The first term in which this replica has seen another one lead.</summary>
    private Term? _firstFollowedTerm;

    private MetadataReplica(MetadataReplicaOptions options, MetadataImage image)
    {
        _options = options;
        _image = image;
        _generation = options.Generation;
        _savedIndex = image.AppliedIndex;
        _windowTerm = image.AppliedTerm;
        Oracle = new(this, options.TimeProvider);
    }

    /// <summary>Raised for each new state, in order, on the group's apply path. Handlers must be quick.</summary>
    public event Action<ClusterState>? StateChanged;

    /// <summary>Raised when this replica starts or stops serving, or learns of a new leader. Handlers must be quick.</summary>
    public event Action? LeadershipChanged;

    public TimestampOracle Oracle { get; }

    public ReplicaId Replica => _options.Replica;

    public MetadataImage Image => Volatile.Read(ref _image);

    public ClusterState State => Image.State;

    public LogIndex RecoveredIndex => Image.AppliedIndex;

    public Timestamp PersistedWindow => Image.OracleWindow;

    public LockLeases Leases => Image.Leases;

    /// <summary>The node of the group's leader, or null if this replica knows none.</summary>
    public string? LeaderNode
    {
        get
        {
            RaftStatus? status = Volatile.Read(ref _status);
            if (status?.Leader is { } leader)
            {
                foreach (RaftMember member in status.Members)
                {
                    if (member.Replica == leader)
                        return member.NodeId;
                }
            }

            return null;
        }
    }

    /// <summary>Whether this replica is in its group's current configuration, rather than a learner or removed.</summary>
    public bool IsMember => Volatile.Read(ref _status)?.Members.Any(member => member.Replica == Replica) == true;

    /// <summary>Loads the image of the current generation, and deletes the other generations (R33).</summary>
    /// <exception cref="CorruptionException">The image is corrupt, or is missing although the log was compacted.</exception>
    public static MetadataReplica Open(MetadataReplicaOptions options)
    {
        string path = ImagePath(options.Directory, options.Generation);
        MetadataImage image;
        if (LoadImage(options.FileSystem, path) is { } stored)
        {
            image = stored;
        }
        else
        {
            if (options.CompactedIndex != default || options.Generation != 1)
            {
                throw new CorruptionException(path, 0,
                    $"the image of replica {options.Replica} is missing, and its log begins after entry {options.CompactedIndex}. The "
                    + "other replicas of the group have its data.");
            }

            image = MetadataImage.OfFormation(options.Formation);
        }

        MetadataReplica replica = new(options, image);
        replica.RemoveGenerations(generation => generation != options.Generation);
        return replica;
    }

    /// <summary>
    /// Sets this replica's Raft group. The group may already be applying entries, but the replica serves only after this call.
    /// </summary>
    public void Attach(IRaftGroup group)
    {
        bool servingChanged;
        lock (_gate)
        {
            _group = group;
            servingChanged = UpdateServingLocked();
        }

        AfterServingChange(servingChanged);
    }

    public bool TryGetServingTerm(out Term term)
    {
        term = new Term(Volatile.Read(ref _servingTerm));
        return term.Value != 0;
    }

    public bool HasLease(Term term) => Volatile.Read(ref _group)!.HasLease(term);

    public async ValueTask<bool> ConfirmLeadershipAsync(Term term, CancellationToken cancellationToken) =>
        await Volatile.Read(ref _group)!.ConfirmLeadershipAsync(term, cancellationToken).ConfigureAwait(false) is not null;

    public async ValueTask ApplyAsync(ReadOnlyMemory<CommittedEntry> entries, CancellationToken cancellationToken)
    {
        List<(Proposal Proposal, ProposalResult Result)>? ended = null;
        ClusterState before, after;
        bool servingChanged;
        lock (_gate)
        {
            MetadataImage image = _image;
            before = image.State;
            foreach (CommittedEntry entry in entries.Span)
                image = ApplyLocked(image, entry, ref ended);
            after = image.State;
            Volatile.Write(ref _image, image);
            NoteFollowedLocked();
            servingChanged = UpdateServingLocked();
        }

        EndProposals(ended);
        if (!ReferenceEquals(before, after))
            StateChanged?.Invoke(after);
        AfterServingChange(servingChanged);
        await SaveIfDueAsync().ConfigureAwait(false);
    }

    public void OnStatusChanged(RaftStatus status)
    {
        List<(Proposal Proposal, ProposalResult Result)>? ended = null;
        bool servingChanged, leaderChanged;
        lock (_gate)
        {
            leaderChanged = _status?.Leader != status.Leader;
            Volatile.Write(ref _status, status);
            if (status.Leader is { } other && other != Replica)
                _firstFollowedTerm ??= status.Term;
            NoteFollowedLocked();
            servingChanged = UpdateServingLocked();
            GiveUpProposalsLocked(status, ref ended);
        }

        EndProposals(ended);
        if (servingChanged)
            AfterServingChange(servingChanged);
        else if (leaderChanged)
            LeadershipChanged?.Invoke();
    }

    public ValueTask<LogIndex> WriteSnapshotAsync(string directory, CancellationToken cancellationToken) => WriteImageAsync(directory);

    public string GetGenerationDirectory(long generation) => GenerationDirectory(_options.Directory, generation);

    public async ValueTask InstallSnapshotAsync(long generation, LogIndex index, CancellationToken cancellationToken)
    {
        await WaitForSavesAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        string path = ImagePath(_options.Directory, generation);
        MetadataImage image = LoadImage(_options.FileSystem, path) ?? throw new CorruptionException(path, 0, "the snapshot has no image.");
        if (image.AppliedIndex != index)
            throw new CorruptionException(path, 0, $"the snapshot's image is at entry {image.AppliedIndex}, not at {index}.");

        List<(Proposal Proposal, ProposalResult Result)>? ended = null;
        bool servingChanged;
        lock (_gate)
        {
            Invariant.Require(image.AppliedIndex >= _image.AppliedIndex);
            Volatile.Write(ref _image, image);
            _generation = generation;
            _savedIndex = index;
            _windowTerm = image.AppliedTerm;
            NoteFollowedLocked();
            servingChanged = UpdateServingLocked();
            // The snapshot does not show which of this replica's proposals it includes.
            foreach (Proposal proposal in _proposals.Values)
                (ended ??= []).Add((proposal, ProposalResult.Unknown));
            _proposals.Clear();
        }

        EndProposals(ended);
        // Delete only older generations, because a newer one may have arrived meanwhile and be the one that the log names.
        RemoveGenerations(other => other < generation);
        StateChanged?.Invoke(image.State);
        AfterServingChange(servingChanged);
    }

    /// <summary>
    /// Ends the pending proposals as unknown, and waits for running saves. Call <see cref="FlushAsync"/> first to shorten the next start's
    /// replay.
    /// </summary>
    public async ValueTask DisposeAsync()
    {
        List<(Proposal Proposal, ProposalResult Result)>? ended = null;
        lock (_gate)
        {
            _closed = true;
            Volatile.Write(ref _servingTerm, 0);
            foreach (Proposal proposal in _proposals.Values)
                (ended ??= []).Add((proposal, ProposalResult.Unknown));
            _proposals.Clear();
        }

        EndProposals(ended);
        await WaitForSavesAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private static MetadataImage? LoadImage(IFileSystem fileSystem, string path)
    {
        if (MetadataFile.TryLoad(fileSystem, path, MetadataFile.ImageMagic) is not { } content)
            return null;
        try
        {
            return MetadataImage.Decode(content);
        }
        catch (InvalidDataException error)
        {
            throw new CorruptionException(path, 0, error.Message, error);
        }
    }

    private static string GenerationDirectory(string directory, long generation) =>
        Path.Combine(directory, generation.ToString(CultureInfo.InvariantCulture));

    private static string ImagePath(string directory, long generation) =>
        Path.Combine(GenerationDirectory(directory, generation), MetadataFile.ImageName);

    private MetadataImage ApplyLocked(MetadataImage image, CommittedEntry entry,
        ref List<(Proposal Proposal, ProposalResult Result)>? ended)
    {
        Invariant.Require(entry.Index == image.AppliedIndex.Next);
        Invariant.Require(entry.Term >= image.AppliedTerm);
        if (entry.Kind == RaftEntryKind.Command)
        {
            try
            {
                MetadataReader reader = new(entry.Payload.Span);
                ReplicaId proposer = new(reader.Number());
                ulong sequence = reader.Number();
                Timestamp window = image.OracleWindow;
                image = image.Apply(MetadataCommand.Read(ref reader), out MetadataOutcome outcome);
                if (image.OracleWindow != window)
                {
                    _windowTerm = entry.Term;
                    Oracle.NoteWindow(window, image.OracleWindow);
                }

                if (proposer == Replica && _proposals.TryGetValue(sequence, out Proposal? own) && own.Term == entry.Term)
                {
                    _proposals.Remove(sequence);
                    (ended ??= []).Add((own, new(ProposalStatus.Applied, outcome)));
                }
            }
            catch (InvalidDataException error)
            {
                throw new CorruptionException($"log of the metadata group, replica {Replica}", entry.Index.Value, error.Message, error);
            }
        }

        LoseProposalsLocked(entry.Index, ref ended);
        return image with { AppliedIndex = entry.Index, AppliedTerm = entry.Term };
    }

    // Another leader defines the cluster's time only once it has stored a window (R01). If the first leader after a night's downtime is
    // deposed before that, the stored time is still the evening's, and the next one has to step forward in its place.
    private void NoteFollowedLocked()
    {
        if (_firstFollowedTerm is { } first && _windowTerm >= first)
            Oracle.NoteOtherLeader();
    }

    /// <summary>
    /// Updates the serving term, and returns whether it changed. A leader serves once an entry of its own term is applied (R10).
    /// </summary>
    private bool UpdateServingLocked()
    {
        long serving = !_closed && _group is not null && _status is { IsLeader: true, Fault: null } status
            && _image.AppliedTerm == status.Term ? status.Term.Value : 0;
        if (serving == _servingTerm)
            return false;
        Volatile.Write(ref _servingTerm, serving);
        return true;
    }

    private void AfterServingChange(bool changed)
    {
        if (!changed)
            return;
        Oracle.Prepare();
        LeadershipChanged?.Invoke();
    }
}

/// <summary>The options with which a replica of the metadata group is opened.</summary>
internal sealed record MetadataReplicaOptions
{
    public required ReplicaId Replica { get; init; }

    /// <summary>The formation record, which is the state before the first entry.</summary>
    public required ClusterState Formation { get; init; }

    public required IFileSystem FileSystem { get; init; }

    /// <summary>The replica's own directory, <c>shards/&lt;replica&gt;</c>.</summary>
    public required string Directory { get; init; }

    /// <summary>The current generation, from the replica's log (R33).</summary>
    public long Generation { get; init; } = 1;

    /// <summary>The compacted index of the replica's log.</summary>
    public LogIndex CompactedIndex { get; init; }

    /// <summary>The node's id, for thread names and log messages.</summary>
    public string NodeId { get; init; } = "node";

    public TimeProvider TimeProvider { get; init; } = TimeProvider.System;

    public ILogger Logger { get; init; } = NullLogger.Instance;
}
