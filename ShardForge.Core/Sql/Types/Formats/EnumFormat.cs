using System.Buffers;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Formats;

/// <summary>
/// A label of an enum. Rows and keys store <paramref name="Order"/>, which never changes, so renaming a label rewrites no rows.
/// </summary>
/// <remarks><paramref name="SortOrder"/> is the equivalent value that <c>pg_enum</c> shows.</remarks>
internal sealed record EnumLabel(long Id, string Name, long Order, float SortOrder);

/// <summary>The formats of one enum type. <paramref name="labels"/> must be in ascending order.</summary>
internal sealed class EnumFormat(string typeName, IReadOnlyList<EnumLabel> labels) : TypeFormat
{
    private readonly Dictionary<string, long> _orders = labels.ToDictionary(static label => label.Name, static label => label.Order);
    private readonly Dictionary<long, string> _names = labels.ToDictionary(static label => label.Order, static label => label.Name);

    public IReadOnlyList<SqlValue> Values { get; } = [.. labels.Select(static label => SqlValue.Enum(label.Order, label.Name))];

    /// <exception cref="StatementOutdatedException">A locked row holds a label that is newer than the statement's catalog.</exception>
    public SqlValue FromOrder(long order) =>
        _names.TryGetValue(order, out string? name) ? SqlValue.Enum(order, name) : throw new StatementOutdatedException();

    public override SqlValue Parse(string text, EvaluationContext context) => _orders.TryGetValue(text, out long order)
        ? SqlValue.Enum(order, text)
        : throw new SqlException(SqlState.InvalidText, $"invalid input value for enum {typeName}: \"{text}\"");

    public override string Format(SqlValue value, EvaluationContext context) => _names.GetValueOrDefault(value.Integer) ?? value.Text;

    public override void Write(SqlValue value, IBufferWriter<byte> output) => WriteText(value, output, EvaluationContext.Default);

    public override SqlValue Read(ReadOnlySpan<byte> bytes) => Parse(TextFormat.ReadText(bytes), EvaluationContext.Default);
}
