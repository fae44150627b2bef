using System.Buffers.Binary;
using System.Text;

namespace ShardForge.Tests.Simulation;

/// <summary>The events that the streams of a slot have had. Those of transaction 7 are "e7.0" to "e7.3", in that order.</summary>
/// <remarks>It also checks the positions of all changes: each is its own, below its commit's, and the same in every stream.</remarks>
internal sealed class OutboxEvents
{
    private const int EventsEach = 4, DataAt = 25;

    private readonly SortedDictionary<ulong, (ulong Position, string? Event)[]> _commits = [];
    private readonly HashSet<ulong> _positions = [];

    /// <summary>Returns statements that send two rows with random keys, a message and another row, and remove the rows.</summary>
    public static string StatementsOf(int transaction, Func<int> key, bool truncates) =>
        $"insert into outbox values ({key()}, 'e{transaction}.0'), ({key()}, 'e{transaction}.1'); {(truncates ? "truncate outbox; " : "")}"
        + $"select pg_logical_emit_message(true, 'outbox', 'e{transaction}.2'); insert into outbox values ({key()}, 'e{transaction}.3'); "
        + (truncates ? "truncate outbox" : $"delete from outbox where what like 'e{transaction}.%'")
        + $"; insert into sent values ({transaction})";

    /// <summary>Returns the transactions whose events have come with a commit below a position.</summary>
    public IEnumerable<string> TransactionsBelow(ulong position) => _commits.Where(each => each.Key < position)
        .SelectMany(static each => each.Value).Select(static each => each.Event).OfType<string>()
        .Where(static each => each.EndsWith(".0", StringComparison.Ordinal)).Select(static each => each[1..^2]);

    /// <summary>Starts to read one stream. The function takes an XLogData message, and returns whether that was an event.</summary>
    public Func<byte[], bool> Open()
    {
        List<(ulong Position, string? Event)> changes = [];
        uint outbox = 0;
        return message =>
        {
            ulong position = BinaryPrimitives.ReadUInt64BigEndian(message.AsSpan(1));
            (char kind, uint relation) = ((char)message[DataAt], BinaryPrimitives.ReadUInt32BigEndian(message.AsSpan(DataAt + 1)));
            if (kind == 'R' && message.AsSpan().IndexOf("\0outbox\0"u8) > 0)
                outbox = relation;
            bool isEvent = kind == 'M' || (kind == 'I' && relation == outbox);
            if (kind is 'I' or 'U' or 'D' or 'T' or 'M')
                changes.Add((position, isEvent ? Encoding.UTF8.GetString(message.AsSpan(message.AsSpan().LastIndexOf((byte)'e'))) : null));
            if (kind == 'C')
            {
                Commit(position - 1, [.. changes]);
                changes.Clear();
            }

            return isEvent || (kind == 'D' && relation == outbox)
                || (kind == 'T' && BinaryPrimitives.ReadUInt32BigEndian(message.AsSpan(^sizeof(uint))) == outbox);
        };
    }

    private void Commit(ulong commit, (ulong Position, string? Event)[] changes)
    {
        if (!_commits.TryAdd(commit, changes))
        {
            if (!_commits[commit].SequenceEqual(changes))
                Report.Fail($"The commit at {commit} had {string.Join(' ', _commits[commit])}, and now has {string.Join(' ', changes)}.");
            return;
        }

        if (!Array.TrueForAll(changes, change => change.Position < commit && _positions.Add(change.Position)))
            Report.Fail($"A change of the commit at {commit} has no position of its own below that: {string.Join(' ', changes)}.");
        foreach (string[] events in changes.Select(static each => each.Event).OfType<string>().Chunk(EventsEach))
        {
            Report.Count("outbox transactions");
            if (!events.SequenceEqual(Enumerable.Range(0, EventsEach).Select(i => $"{events[0][..^1]}{i}"), StringComparer.Ordinal))
                Report.Fail($"The commit at {commit} has the events {string.Join(' ', events)}.");
        }
    }
}
