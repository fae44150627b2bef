namespace ShardForge.Common;

/// <summary>A request in the queue of the <see cref="AdmissionGate"/>. Its result says whether it was admitted or refused.</summary>
internal sealed class AdmissionWaiter : Promise<bool>
{
    public AdmissionWaiter(AdmissionTicket ticket, TimeSpan since)
        : base(TaskCreationOptions.RunContinuationsAsynchronously) => (Ticket, Since, Node) = (ticket, since, new(this));

    public AdmissionTicket Ticket { get; }

    public TimeSpan Since { get; }

    public LinkedListNode<AdmissionWaiter> Node { get; }

    public bool IsAdmitted { get; set; }
}
