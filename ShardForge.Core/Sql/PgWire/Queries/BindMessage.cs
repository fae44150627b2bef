using ShardForge.Sql.PgWire.Messages;
using ShardForge.Sql.Session;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.PgWire.Queries;

/// <summary>A partly parsed Bind message. Its parameter values are read later, once the statement's parameter types are known.</summary>
internal readonly struct BindMessage
{
    private readonly FormatCodes _formats;
    private readonly int _count;
    private readonly ClientEncoding? _encoding;
    private readonly ReadOnlyMemory<byte> _rest;

    public BindMessage(ReadOnlyMemory<byte> message, ClientEncoding? encoding)
    {
        _encoding = encoding;
        MessageBody body = new(message, encoding);
        PortalName = body.ReadText();
        StatementName = body.ReadText();
        _formats = ReadFormats(ref body);
        _count = body.ReadInt16();
        _rest = message[^body.Length..];
        if (!_formats.Fits(_count))
            throw Violation($"bind message has {_formats.Count} parameter formats but {_count} parameters");
    }

    public string PortalName { get; }

    public string StatementName { get; }

    /// <summary>Whether the statement must be described first, because a binary value cannot be read without its type.</summary>
    public bool NeedsDescription(PreparedStatement statement)
    {
        for (int i = 0; i < _count && statement.Description is null; i++)
        {
            if (_formats.IsBinary(i) && TypeOf(statement, i) == SqlTypes.Unknown)
                return true;
        }

        return false;
    }

    public Portal CreatePortal(PreparedStatement statement)
    {
        int needed = Math.Max(statement.ParameterTypes.Count, statement.IsPlanned ? statement.Text.ParameterCount : 0);
        if (_count < needed || (_count > needed && statement.IsPlanned))
            throw Violation($"bind message supplies {_count} parameters, but prepared statement \"{StatementName}\" requires {needed}");
        MessageBody body = new(_rest);
        StatementParameter[] parameters = _count == 0 ? [] : new StatementParameter[_count];
        for (int i = 0; i < _count; i++)
        {
            SqlType type = TypeOf(statement, i);
            int length = body.ReadInt32();
            parameters[i] = length == -1 ? new StatementParameter(type, SqlValue.Null)
                : _formats.IsBinary(i) && (type.IsUserDefined || _encoding is not null)
                    ? StatementParameter.OfBytes(type, body.Take(length), _encoding)
                : _formats.IsBinary(i) ? new StatementParameter(type, type.Format.Read(body.Take(length)))
                : new StatementParameter(type, ReadText(body.Take(length))) { IsText = type != SqlTypes.Unknown };
        }

        FormatCodes resultFormats = ReadFormats(ref body);
        body.CheckEnd();
        return new Portal(statement, parameters, resultFormats);
    }

    private SqlValue ReadText(ReadOnlySpan<byte> bytes) => SqlValue.From(_encoding?.Read(bytes) ?? TextFormat.ReadText(bytes));

    private static SqlType TypeOf(PreparedStatement statement, int index) =>
        index < statement.ParameterTypes.Count ? statement.ParameterTypes[index] : SqlTypes.Unknown;

    private static SqlException Violation(string message) => new(SqlState.ProtocolViolation, message);

    private static FormatCodes ReadFormats(ref MessageBody body)
    {
        int count = body.ReadInt16();
        bool[]? areText = null;
        for (int i = 0; i < count; i++)
        {
            int code = body.ReadInt16();
            if (code == 0)
                (areText ??= new bool[count])[i] = true;
            else if (code != 1)
                throw new SqlException(SqlState.InvalidParameterValue, $"unsupported format code: {code}");
        }

        return new FormatCodes(count, areText);
    }
}
