using System.Buffers;
using ShardForge.Sql.Encodings;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>The numbers are on the wire.</summary>
internal enum GateStep
{
    /// <summary>Are writers still there that were there at the first request of this id? Nobody is held back.</summary>
    Watch = 1,

    /// <summary>Holds new writers back, or goes on doing so. Are any writers still there?</summary>
    Close = 2,

    /// <summary>Ends either.</summary>
    Open = 3,
}

/// <summary>What a change of tables tells the <see cref="TableGates"/> of every node.</summary>
/// <remarks><code>
/// step | id high | id low | owner high | owner low | committed | table …        each as an integer of a key
/// </code>
/// <paramref name="Owner"/>: the transaction of the change. <paramref name="Tables"/>: empty, for a watch: all.</remarks>
internal sealed record GateRequest(GateStep Step, OperationId Id, OperationId Owner, IReadOnlyList<long> Tables)
{
    /// <summary>When the change was committed; zero: it was not.</summary>
    public Timestamp Committed { get; init; }

    public byte[] Encode()
    {
        ArrayBufferWriter<byte> bytes = new();
        foreach (ulong number in (ReadOnlySpan<ulong>)[(ulong)Step, Id.High, Id.Low, Owner.High, Owner.Low, Committed.Value])
            KeyEncoding.AppendInteger(bytes, unchecked((long)number));
        foreach (long table in Tables)
            KeyEncoding.AppendInteger(bytes, table);
        return bytes.WrittenSpan.ToArray();
    }

    public static GateRequest Decode(ReadOnlySpan<byte> bytes)
    {
        Span<ulong> head = stackalloc ulong[6];
        foreach (ref ulong number in head)
            number = unchecked((ulong)KeyEncoding.ReadInteger(ref bytes));
        if (head[0] is < (ulong)GateStep.Watch or > (ulong)GateStep.Open)
            throw new InvalidDataException($"A request about writers of tables has step {head[0]}, which this build does not know.");
        List<long> tables = [];
        while (!bytes.IsEmpty)
            tables.Add(KeyEncoding.ReadInteger(ref bytes));
        return new GateRequest((GateStep)head[0], new OperationId(head[1], head[2]), new OperationId(head[3], head[4]), tables)
        {
            Committed = new Timestamp(head[5]),
        };
    }
}
