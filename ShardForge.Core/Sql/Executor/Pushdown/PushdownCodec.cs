using System.Buffers;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Executor.Pushdown;

/// <summary>
/// Serializes a pushed-down scan (<see cref="PushdownProgram"/>) for a shard leader on another node, and the rows that come back.
/// </summary>
/// <remarks><code>
/// program   | version 1 | time zone | width | prefix bytes | key fields | stored fields | slot of xmin | filter | stage |
///   key field      | type | descending 1 | NULLs first 1 | slot |
///   stored field   | id | type | slot | missing value |
///   stage          0: entries   1: rows   2: top | count | (expression, descending 1, NULLs first 1) … |
///                  3: groups | keys | (function, arguments, filter as a list) … |
/// answer    | entries read | rows … |
///   row            | is partial 1 | the values of the slots that the program fills |
/// </code>
/// A number after a field is its size in bytes. Other numbers have 4 bytes, and lists begin with their count. For types, values and
/// expressions see <see cref="ExpressionCodec"/>. A node that does not know the version, a type or a function returns raw entries instead.
/// The current format version is 3.
/// </remarks>
internal static class PushdownCodec
{
    // Version 1 took case mapping and time zones from the host, and version 2 did not count the entries. A node declines any other
    // version than its own, and returns raw entries.
    private const byte Version = 3, Entries = 0, Rows = 1, Top = 2, Groups = 3;
    private const int WidthMax = 65_536;

    // The program is sent with each page request. Beyond this size, as with a long IN list, fetching the raw entries is cheaper.
    private const int BytesMax = 256 * 1024;

    /// <summary>
    /// Serializes the program with the given stage. Returns null if it is too large, or if some part cannot run on another node.
    /// </summary>
    public static byte[]? TryEncode(PushdownProgram program, RowStage? stage)
    {
        ArrayBufferWriter<byte> bytes = new();
        ShardWriter writer = new(bytes);
        ExpressionCodec parts = new(bytes, TypesOf(program), program.Seed, program.Run);
        writer.Byte(Version);
        writer.OptionalText(program.Run.Context.TimeZone.Name);
        writer.Int32(program.Seed.Length);
        writer.Int32(program.Decoder.PrefixBytes);
        writer.Count(program.Decoder.Key.Length);
        foreach ((KeyColumn column, int place) in program.Decoder.Key)
        {
            parts.Write(column.Type);
            parts.Write(column.IsDescending);
            parts.Write(column.IsNullsFirst);
            writer.Int32(place);
        }

        writer.Count(program.Decoder.Stored.Length);
        foreach (StoredField field in program.Decoder.Stored)
        {
            writer.Int32(field.Id);
            parts.Write(field.Type);
            writer.Int32(field.Slot);
            parts.Write(field.Type, field.Missing);
        }

        writer.Int32(program.Decoder.XminSlot);
        parts.Write(program.Filter);
        return TryWrite(writer, parts, stage) && parts.IsSerializable && bytes.WrittenCount <= BytesMax ? bytes.WrittenSpan.ToArray()
            : null;
    }

    private static bool TryWrite(ShardWriter writer, ExpressionCodec parts, RowStage? stage)
    {
        writer.Byte(stage switch { null => Entries, TopNStage => Top, PartialAggregateStage => Groups, _ => Rows });
        if (stage is TopNStage top)
        {
            writer.Int32(top.Count);
            writer.Count(top.Keys.Count);
            foreach (SortKey key in top.Keys)
            {
                parts.Write(key.Value);
                parts.Write(key.IsDescending);
                parts.Write(key.IsNullsFirst);
            }
        }
        else if (stage is PartialAggregateStage groups)
        {
            parts.Write(groups.Keys);
            writer.Count(groups.Calls.Length);
            foreach (AggregateCall call in groups.Calls)
            {
                parts.Write(call.Function);
                parts.Write(call.Arguments);
                parts.Write(call.Filter is { } filter ? [filter] : []);
            }
        }

        return stage is null or CollectStage or TopNStage or PartialAggregateStage;
    }

    /// <summary>Deserializes a program from another node. Returns null if this build cannot run it.</summary>
    public static IScanPushdown? TryDecode(byte[] bytes, CancellationToken cancellationToken)
    {
        try
        {
            ShardReader reader = new(bytes);
            if (reader.Byte() != Version || reader.OptionalText() is not { } zone || reader.NotNegative() is not (<= WidthMax and int width))
                return null;
            EvaluationContext context = new() { TimeZone = SqlTimeZone.FindForSession(zone) };
            StatementRun run = new() { Parameters = [], Context = context, Store = null!, Width = width, Cancellation = cancellationToken };
            RowDecoder decoder = ReadDecoder(ref reader);
            PushdownProgram program = new(decoder, ExpressionCodec.ReadAll(ref reader), ReadStage(ref reader), new SqlValue[width], run)
            {
                IsFromRemoteNode = true,
            };
            reader.End();
            return program;
        }
        catch (Exception error) when (error is InvalidDataException or SqlException or InsufficientExecutionStackException)
        {
            return null;
        }
    }

    private static RowDecoder ReadDecoder(ref ShardReader reader)
    {
        int prefixBytes = reader.NotNegative();
        KeyField[] key = new KeyField[reader.Count(elementBytesMin: 1)];
        for (int i = 0; i < key.Length; i++)
            key[i] = new(new KeyColumn(ExpressionCodec.ReadType(ref reader), reader.Boolean(), reader.Boolean()), reader.Int32());
        StoredField[] stored = new StoredField[reader.Count(elementBytesMin: 1)];
        for (int i = 0; i < stored.Length; i++)
        {
            (int id, SqlType type) = (reader.Int32(), ExpressionCodec.ReadType(ref reader));
            stored[i] = new(id, type, reader.NotNegative(), ExpressionCodec.ReadValue(ref reader, type));
        }

        return new RowDecoder(prefixBytes, key, stored) { XminSlot = reader.Int32() };
    }

    private static RowStage? ReadStage(ref ShardReader reader)
    {
        switch (reader.Byte())
        {
            case Entries:
                return null;
            case Rows:
                return CollectStage.Instance;
            case Top:
                int count = reader.NotNegative();
                SortKey[] order = new SortKey[reader.Count(elementBytesMin: 1)];
                for (int i = 0; i < order.Length; i++)
                    order[i] = new(ExpressionCodec.Read(ref reader), reader.Boolean(), reader.Boolean());
                return new TopNStage(order, count);
            case Groups:
                BoundExpression[] keys = ExpressionCodec.ReadAll(ref reader);
                AggregateCall[] calls = new AggregateCall[reader.Count(elementBytesMin: 1)];
                for (int i = 0; i < calls.Length; i++)
                    calls[i] = ReadCall(ref reader);
                return new PartialAggregateStage(keys, calls);
            default:
                throw new InvalidDataException("A pushed-down scan uses an unknown stage.");
        }
    }

    private static AggregateCall ReadCall(ref ShardReader reader)
    {
        SqlFunction function = ExpressionCodec.ReadFunction(ref reader);
        BoundExpression[] arguments = ExpressionCodec.ReadAll(ref reader);
        AggregateCall call = new()
        {
            Function = function,
            Create = function.BindAggregate!(Array.ConvertAll(arguments, static argument => argument.Type)),
            Arguments = arguments,
            Filter = ExpressionCodec.ReadAll(ref reader).FirstOrDefault(),
            Slot = -1,
        };
        return call.PartialType is not null ? call : throw new InvalidDataException($"This build cannot push down {function}.");
    }

    // ---- rows

    /// <summary>A sink that serializes its rows for the requesting node, and keeps none.</summary>
    internal sealed class Answer : RowSink
    {
        private readonly ArrayBufferWriter<byte> _bytes = new();
        private readonly SqlType?[] _types;
        private readonly ExpressionCodec _parts;

        public Answer(PushdownProgram program)
        {
            _types = ResultTypesOf(program, program.Stage);
            _parts = new(_bytes, _types, program.Seed, program.Run);
        }

        public override bool IsFull => _bytes.WrittenCount >= PlanNode.BatchBytesMax / 4;

        public override void Add(SqlValue[] row)
        {
            _parts.Write(row.Length == _types.Length);
            for (int i = 0; i < row.Length; i++)
            {
                if (_types[i] is { } type)
                    _parts.Write(type, row[i]);
            }
        }

        public override List<SqlValue[]> Finish() => [];

        public byte[] ToArray(int entriesRead)
        {
            ArrayBufferWriter<byte> count = new(sizeof(int));
            new ShardWriter(count).Int32(entriesRead);
            return [.. count.WrittenSpan, .. _bytes.WrittenSpan];
        }
    }

    /// <summary>
    /// Deserializes the rows of an <see cref="Answer"/>. The row arrays are reused, like those passed to a <see cref="RowSink"/>.
    /// </summary>
    public static IEnumerable<SqlValue[]> DecodeRows(PushdownProgram program, RowStage? stage, byte[] bytes)
    {
        SqlType?[] types = ResultTypesOf(program, stage);
        SqlValue[] plain = [.. program.Seed], partial = [.. program.Seed];
        Array.Resize(ref partial, types.Length);
        for (int at = sizeof(int); at < bytes.Length;)
        {
            ShardReader reader = new(bytes.AsSpan(at));
            SqlValue[] row = reader.Boolean() ? partial : plain;
            for (int i = 0; i < row.Length; i++)
            {
                if (types[i] is { } type)
                    ExpressionCodec.ReadValue(ref reader, type).CopyTo(ref row[i]);
            }

            at = bytes.Length - reader.BytesLeft;
            yield return row;
        }
    }

    private static SqlType?[] ResultTypesOf(PushdownProgram program, RowStage? stage) =>
        stage is null ? [SqlTypes.Bytea, SqlTypes.Bytea] : [.. TypesOf(program), .. stage.AddedTypes];

    // Returns the type of each slot that the decoder fills, and null for the other slots.
    private static SqlType?[] TypesOf(PushdownProgram program)
    {
        SqlType?[] types = new SqlType?[program.Seed.Length];
        foreach (KeyField field in program.Decoder.Key.Where(static field => field.Slot >= 0))
            types[field.Slot] = field.Column.Type;
        foreach (StoredField field in program.Decoder.Stored)
            types[field.Slot] = field.Type;
        if (program.Decoder.XminSlot >= 0)
            types[program.Decoder.XminSlot] = SqlTypes.Int8;
        return types;
    }
}
