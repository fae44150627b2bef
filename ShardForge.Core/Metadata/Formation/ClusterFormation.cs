using System.Net;
using Microsoft.Extensions.Logging;
using ShardForge.Common;
using ShardForge.Metadata.Messages;
using ShardForge.Network;

namespace ShardForge.Metadata.Formation;

/// <summary>
/// Bootstraps a cluster by driving a <see cref="FormationMachine"/>: polls the other initial members, answers them, and stores the
/// formation record.
/// </summary>
/// <remarks>
/// Each other member has its own polling loop, so one that is down delays nobody. A loop backs off from 10 to 250 ms, unless the machine
/// asks for an immediate poll. The delays use real time, so that a frozen test clock does not stop formation.
/// <para>The class is thread-safe. The machine runs under the lock, and its effects are carried out outside it.</para>
/// </remarks>
internal sealed class ClusterFormation : IAsyncDisposable
{
    private static readonly TimeSpan s_askTimeout = TimeSpan.FromSeconds(1);
    private static readonly Backoff s_backoff = new(TimeSpan.FromMilliseconds(10), TimeSpan.FromMilliseconds(250));

    private readonly FormationSettings _settings;
    private readonly IMetadataLink? _link;
    private readonly Func<ClusterState, Task> _saveRecord;
    private readonly ILogger _logger;
    private readonly Lock _gate = new();
    private readonly FormationMachine _machine;
    private readonly Dictionary<string, SemaphoreSlim> _wanted = new(StringComparer.Ordinal);
    private readonly TaskCompletionSource<ClusterState> _completed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly CancellationTokenSource _stop = new();
    private readonly Dictionary<string, string?> _lastWords = new(StringComparer.Ordinal);       // under _gate; null after a normal answer
    private Task _recording = Task.CompletedTask;
    private Task _asking = Task.CompletedTask;

    /// <param name="settings">The node's configuration.</param>
    /// <param name="record">The formation record found on disk, or null.</param>
    /// <param name="link">The link to the other members, or null if there are none.</param>
    /// <param name="saveRecord">Makes the record durable.</param>
    /// <param name="logger">Receives the changes of state.</param>
    public ClusterFormation(FormationSettings settings, ClusterState? record, IMetadataLink? link, Func<ClusterState, Task> saveRecord,
        ILogger logger)
    {
        _settings = settings;
        _link = link;
        _saveRecord = saveRecord;
        _logger = logger;
        _machine = new(settings, record);
        foreach (string member in settings.Members.Keys)
        {
            if (!string.Equals(member, settings.OwnName, StringComparison.Ordinal))
            {
                _wanted.Add(member, new SemaphoreSlim(0));
                _lastWords.Add(member, "it was not asked yet.");
            }
        }

        if (record is not null)
            _completed.SetResult(record);
    }

    /// <summary>
    /// Completes with the formation record once it is durable here. Fails with <see cref="ConfigurationException"/> if the node cannot
    /// become a member.
    /// </summary>
    public Task<ClusterState> Completed => _completed.Task;

    /// <summary>
    /// Describes each missing initial member, with its address and the result of the last attempt. The list is empty once there is a
    /// record.
    /// </summary>
    public IReadOnlyList<string> Waits
    {
        get
        {
            lock (_gate)
            {
                if (_machine.Phase != FormationPhase.Asking)
                    return [];
                string[] missing = [.. _lastWords.Where(static member => member.Value is not null)
                    .Select(member => $"It waits for {member.Key} at {_settings.Members[member.Key]}: {member.Value}")];
                string founder = _settings.Members.Keys.Min(StringComparer.Ordinal)!;
                return missing.Length > 0 ? missing : [$"All initial members answer; {founder} forms the cluster."];
            }
        }
    }

    /// <summary>Starts polling the other members. A single node just writes its record.</summary>
    public void Start()
    {
        Step(static (machine, effects) => machine.Start(effects));
        lock (_gate)
        {
            if (_machine.Phase == FormationPhase.Asking)
                _asking = Task.WhenAll(_wanted.Select(member => AskAgainAndAgainAsync(member.Key, member.Value)));
        }
    }

    /// <summary>Answers another node's formation request.</summary>
    public async ValueTask<FormationView> AnswerAsync(FormationView question, CancellationToken cancellationToken)
    {
        Step((machine, effects) => machine.OnQuestion(question, effects));
        // A record must not be revealed before it is durable.
        Task recording;
        lock (_gate)
            recording = _recording;
        await recording.WaitAsync(cancellationToken).ConfigureAwait(false);
        lock (_gate)
            return _machine.AnswerTo(question);
    }

    /// <summary>Supplies the current cluster state, against which requesting nodes are checked.</summary>
    public void SetCurrent(ClusterState state)
    {
        lock (_gate)
            _machine.Current = state;
    }

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync().ConfigureAwait(false);
        await _asking.ConfigureAwait(false);
        await _recording.ConfigureAwait(false);
        _completed.TrySetException(
            new ObjectDisposedException(nameof(ShardForge), $"Node {_settings.NodeId} was stopped before its cluster was formed."));
        // Observe the exception, because nobody may be awaiting the task.
        _ = _completed.Task.Exception;
    }

    private async Task AskAgainAndAgainAsync(string member, SemaphoreSlim wanted)
    {
        EndPoint address = EndPointText.Parse(_settings.Members[member])!;
        int pauses = 1;
        try
        {
            while (true)
            {
                FormationView question;
                FormationPhase phase;
                lock (_gate)
                {
                    question = _machine.Question();
                    phase = _machine.Phase;
                }

                if (phase == FormationPhase.Refused)
                    return;
                if (phase != FormationPhase.Recording)
                    await AskAsync(member, address, question).ConfigureAwait(false);
                // The founder polls once more after forming, which prompts the others to fetch the record at once. Other nodes are done.
                if (phase == FormationPhase.Formed)
                    return;
                pauses = await wanted.WaitAsync(s_backoff.After(pauses), _stop.Token).ConfigureAwait(false) ? 1 : pauses + 1;
                lock (_gate)
                {
                    if (_machine.Phase == FormationPhase.Formed && !IsFounder())
                        return;
                }
            }
        }
        catch (OperationCanceledException) when (_stop.IsCancellationRequested)
        {
            // The node is stopping.
        }
        catch (Exception error)
        {
            _completed.TrySetException(error);
        }
    }

    private bool IsFounder() => !_settings.Members.Keys.Any(member => string.CompareOrdinal(member, _settings.OwnName) < 0);

    private async Task AskAsync(string member, EndPoint address, FormationView question)
    {
        try
        {
            byte[] answer = await _link!.AskAddressAsync(address, question.Encode(), s_askTimeout, _stop.Token).ConfigureAwait(false);
            if (FormationMessage.Decode(answer) is not FormationView view)
                return;
            Note(member, view.Standing switch
            {
                FormationStatus.RecordLost => "it was a member of a cluster, and its formation record is gone.",
                FormationStatus.Refused => "it was itself refused; see the error on that node.",
                FormationStatus.Empty when !view.Members.SequenceEqual(question.Members, StringComparer.Ordinal) =>
                    $"it has another list ({string.Join(", ", view.Members)}), and a new cluster needs the same on all its nodes.",
                _ => null,
            });
            Step((machine, effects) => machine.OnAnswer(member, view, effects));
        }
        catch (PeerUnavailableException error)
            when (error.InnerException is PeerRefusedException { Code: RefusalCode.WrongCluster } refused)
        {
            Step((machine, effects) => machine.OnWrongCluster(member, refused.Message, effects));
        }
        catch (ShardForgeException error) when (error is PeerUnavailableException or OverloadedException)
        {
            // The member is not up yet, and is polled again.
            if (!_stop.IsCancellationRequested)
                Note(member, FormationErrors.WhyNoAnswer(error));
        }
        catch (InvalidDataException error)
        {
            Note(member, error.Message);
            MetadataLog.AnswerNotUnderstood(_logger, _settings.NodeId, member, error);
        }
    }

    private void Note(string member, string? words)
    {
        lock (_gate)
            _lastWords[member] = words;
    }

    private void Step(Action<FormationMachine, List<FormationEffect>> input)
    {
        List<FormationEffect> effects = [];
        TaskCompletionSource? recorded = null;
        lock (_gate)
        {
            input(_machine, effects);
            // Set this under the lock, so that every later request is answered only after the record is durable.
            if (effects.Exists(effect => effect is RecordEffect))
            {
                recorded = new(TaskCreationOptions.RunContinuationsAsynchronously);
                _recording = recorded.Task;
            }
        }

        foreach (FormationEffect effect in effects)
        {
            if (effect is AskEffect ask)
            {
                _wanted[ask.NodeId].Release();
            }
            else if (effect is RecordEffect record)
            {
                _ = RecordAsync(record.Record, recorded!);
            }
            else if (effect is RefuseEffect refuse)
            {
                _completed.TrySetException(FormationErrors.RefusedAtFormation(refuse.Refusal, _settings, refuse.Reason));
            }
        }
    }

    /// <summary>Stores the record. The task never faults, and <see cref="DisposeAsync"/> waits for it through <c>_recording</c>.</summary>
    private async Task RecordAsync(ClusterState record, TaskCompletionSource recorded)
    {
        try
        {
            await _saveRecord(record).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            // The node stays unformed for this run. What is on disk decides at the next start.
            _completed.TrySetException(error);
            recorded.SetResult();
            return;
        }

        Step(static (machine, effects) => machine.OnRecorded(effects));
        recorded.SetResult();
        MetadataLog.Formed(_logger, _settings.NodeId, record.ClusterName, record.ClusterId, record.Nodes.Count, record.Shards.Count);
        _completed.TrySetResult(record);
    }
}
