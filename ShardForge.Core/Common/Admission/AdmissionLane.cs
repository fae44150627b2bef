namespace ShardForge.Common;

/// <summary>The weight of the admitted requests, and the queues of those that wait for room beside them. Not thread-safe.</summary>
/// <remarks>
/// A request stops counting at the second <see cref="Age"/> after its admission. So whatever an admitted request waits for, even for one
/// that is still queued, it holds the others up only for a moment.
/// </remarks>
internal sealed class AdmissionLane
{
    // While both queues have waiters, one admission in this many goes to a new request, so that those cannot starve.
    private const uint NewPart = 8;

    private readonly LinkedList<AdmissionWaiter> _new = [], _underWay = [];
    private long _young, _old;
    private uint _admissions;

    /// <summary>The number of calls of <see cref="Age"/> so far.</summary>
    public long Generation { get; private set; }

    public long Used => _young + _old;

    public int WaitingCount => _new.Count + _underWay.Count;

    public AdmissionWaiter? OldestNew => _new.First?.Value;

    /// <summary>Whether a request fits. One that is larger than the limit runs alone.</summary>
    public bool HasRoom(long weight, long limit) => Used == 0 || Used + weight <= limit;

    public void Add(AdmissionTicket ticket)
    {
        _young += ticket.Weight;
        (ticket.Generation, ticket.HasPlace) = (Generation, true);
    }

    /// <returns>False if the request had stopped counting.</returns>
    public bool Remove(AdmissionTicket ticket)
    {
        ticket.HasPlace = false;
        if (ticket.Generation == Generation)
            _young -= ticket.Weight;
        else if (ticket.Generation == Generation - 1)
            _old -= ticket.Weight;
        else
            return false;
        return true;
    }

    public void Age() => (_old, _young, Generation) = (_young, 0, Generation + 1);

    public void Enqueue(AdmissionWaiter waiter) => (waiter.Ticket.Kind == AdmissionKind.New ? _new : _underWay).AddLast(waiter.Node);

    /// <summary>Takes the next waiter out of its queue, or returns null if there is none or it does not fit.</summary>
    public AdmissionWaiter? TakeNext(long limit, bool isNewestFirst)
    {
        bool takesNew = _underWay.Count == 0 || (_new.Count > 0 && _admissions % NewPart == 0);
        LinkedListNode<AdmissionWaiter>? next = !takesNew ? _underWay.First : isNewestFirst ? _new.Last : _new.First;
        if (next is null || !HasRoom(next.Value.Ticket.Weight, limit))
            return null;
        _admissions++;
        next.List!.Remove(next);
        return next.Value;
    }
}
