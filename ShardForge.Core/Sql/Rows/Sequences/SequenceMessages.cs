namespace ShardForge.Sql.Rows.Sequences;

/// <summary>The format of the sequence requests between nodes. Sizes are in bytes.</summary>
/// <remarks><code>
/// request                                                                   answer; it is empty if the node cannot tell
/// 1 take        | scope 1 | rule 53 | count 8                               run: first 8 | increment 8 | count 8 | zeros 16
/// 2 last given  | state id 8 | reservation 16 | surrenders 1                number 8
/// </code>
/// Version 0.5 expects the zeros. The request 3 is no longer used.
/// </remarks>
internal static class SequenceMessages
{
    public const byte Take = 1, LastGiven = 2;

    private static byte[] Write(Action<BinaryWriter> write)
    {
        using MemoryStream bytes = new();
        using BinaryWriter writer = new(bytes);
        write(writer);
        return bytes.ToArray();
    }

    private static T Read<T>(byte[] message, Func<BinaryReader, T> read)
    {
        using BinaryReader reader = new(new MemoryStream(message));
        return read(reader);
    }

    public static byte[] WriteTake(SequenceRule rule, SequenceScope scope, long count) => Write(writer =>
    {
        writer.Write([Take, (byte)scope]);
        rule.Write(writer);
        writer.Write(count);
    });

    public static (SequenceScope Scope, SequenceRule Rule, long Count) ReadTake(byte[] request) =>
        Read(request[1..], static reader => ((SequenceScope)reader.ReadByte(), SequenceRule.Read(reader), reader.ReadInt64()));

    public static byte[] WriteLastGiven(long stateId, Guid reservation, bool surrenders) => Write(writer =>
    {
        writer.Write(LastGiven);
        writer.Write(stateId);
        writer.Write(reservation.ToByteArray());
        writer.Write(surrenders);
    });

    public static (long StateId, Guid Reservation, bool Surrenders) ReadLastGiven(byte[] request) =>
        Read(request[1..], static reader => (reader.ReadInt64(), new Guid(reader.ReadBytes(16)), reader.ReadBoolean()));

    public static byte[] WriteNumber(long number) => Write(writer => writer.Write(number));

    public static long ReadNumber(byte[] answer) => Read(answer, static reader => reader.ReadInt64());

    public static byte[] WriteRun(NumberRun numbers) =>
        [.. WriteNumber(numbers.First), .. WriteNumber(numbers.Increment), .. WriteNumber(numbers.Count), .. new byte[16]];

    public static NumberRun ReadRun(byte[] answer) => Read(answer, static reader =>
        new NumberRun(reader.ReadInt64(), reader.ReadInt64(), reader.ReadInt64()));
}
