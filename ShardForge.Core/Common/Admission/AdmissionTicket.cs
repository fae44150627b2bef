namespace ShardForge.Common;

/// <summary>One request's place at the <see cref="AdmissionGate"/>. It can be used again once it has been given back.</summary>
/// <remarks>One request enters at a time. Any thread may give the place back, and only the first to do so has an effect.</remarks>
internal sealed class AdmissionTicket(AdmissionGate gate, long weight, bool isOfBytes = false) : IDisposable
{
    public long Weight => weight;

    /// <summary>Whether the weight is the size of a large write, and not a number of places.</summary>
    public bool IsOfBytes => isOfBytes;

    // The gate sets the following under its lock.
    public bool HasPlace { get; set; }

    public AdmissionKind Kind { get; set; }

    /// <summary>The token with which the request's client gives it up.</summary>
    public CancellationToken Caller { get; set; }

    /// <summary>When the first request of the transaction came to the gate.</summary>
    public TimeSpan Since { get; set; }

    public TimeSpan AdmittedAt { get; set; }

    /// <summary>Whether the request found many others at the gate.</summary>
    public bool IsCrowded { get; set; }

    /// <summary>See <see cref="AdmissionLane.Generation"/>.</summary>
    public long Generation { get; set; }

    /// <summary>Gives the place back because the request begins to wait for something that is not the node's capacity.</summary>
    public void StepAside()
    {
        if (HasPlace)
            gate.Leave(this, hasEnded: false);
    }

    /// <inheritdoc cref="AdmissionGate.NoteAbandoned"/>
    public void NoteAbandoned() => gate.NoteAbandoned(this);

    /// <summary>Gives the place back because the request has its answer, has failed or was cancelled.</summary>
    public void Dispose()
    {
        if (HasPlace)
            gate.Leave(this, hasEnded: true);
    }
}
