using System.Buffers;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Formats;

/// <summary>
/// The formats of a named composite type. Unlike an anonymous record it can also be parsed, because its field types are known.
/// </summary>
internal sealed class RowTypeFormat(IReadOnlyList<TypeField> fields) : RecordFormat
{
    private readonly SqlType[] _types = [.. fields.Select(static field => field.Type.Base)];
    private readonly string[] _names = [.. fields.Select(static field => field.Name)];

    public override bool HasOrder { get; } = fields.All(static each => each.Type.Format.HasOrder);

    public SqlValue Create(SqlValue[] values) => SqlValue.From(new SqlRecord(_types, values) { Names = _names });

    public override string Format(SqlValue value, EvaluationContext context) => base.Format(Create(value.Record.Values), context);

    public override SqlValue Parse(string text, EvaluationContext context)
    {
        ReadOnlySpan<char> rest = text.AsSpan().TrimStart();
        Expect(ref rest, '(', text, "Missing left parenthesis.");
        SqlValue[] values = new SqlValue[fields.Count];
        for (int i = 0; i < values.Length; i++)
        {
            if (i > 0)
                Expect(ref rest, ',', text, "Too few columns.");
            if (rest is not [',' or ')', ..])
                values[i] = Fit(i, _types[i].Format.Parse(ReadField(ref rest, text), ModifierOf(i), context));
        }

        Expect(ref rest, ')', text, "Too many columns.");
        return rest.IsWhiteSpace() ? Create(values) : throw Malformed(text, "Junk after right parenthesis.");
    }

    private int ModifierOf(int index) => fields[index].Type.ModifierOr(fields[index].Modifier);

    private SqlValue Fit(int index, SqlValue value) => TypeModifier.Apply(_types[index], value, ModifierOf(index), isExplicit: false);

    private static void Expect(ref ReadOnlySpan<char> rest, char sign, string text, string fault) =>
        rest = rest.StartsWith(sign) ? rest[1..] : throw Malformed(text, fault);

    private static string ReadField(ref ReadOnlySpan<char> rest, string text)
    {
        StringBuilder field = new();
        for (bool isQuoted = false; isQuoted || rest is not [',' or ')', ..]; rest = rest[1..])
        {
            if (rest is [] or ['\\'])
                throw Malformed(text, "Unexpected end of input.");
            bool isEscape = rest[0] == '\\' || (isQuoted && rest is ['"', '"', ..]);
            if (isEscape)
                rest = rest[1..];
            if (rest[0] == '"' && !isEscape)
                isQuoted = !isQuoted;
            else
                field.Append(rest[0]);
        }

        return field.ToString();
    }

    private static SqlException Malformed(string text, string detail) =>
        new(SqlState.InvalidText, $"malformed record literal: \"{text}\"") { Detail = detail };

    public override void Write(SqlValue value, IBufferWriter<byte> output) =>
        base.Write(SqlValue.From(new SqlRecord([.. fields.Select(static field => field.Type)], value.Record.Values)), output);

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        int count = ArrayFormat.ReadInt32(ref bytes);
        if (count != fields.Count)
            throw new SqlException(SqlState.DatatypeMismatch, $"wrong number of columns: {count}, expected {fields.Count}");
        SqlValue[] values = new SqlValue[count];
        for (int i = 0; i < count; i++)
        {
            uint oid = (uint)ArrayFormat.ReadInt32(ref bytes);
            if (oid != _types[i].Oid && oid != fields[i].Type.Oid)
                throw new SqlException(SqlState.DatatypeMismatch, $"binary data has type {oid} instead of expected {_types[i].Oid}");
            values[i] = Fit(i, ArrayFormat.ReadWithLength(ref bytes, _types[i]));
        }

        return bytes.IsEmpty ? Create(values) : throw InvalidBinary("extra bytes after the last field");
    }
}
