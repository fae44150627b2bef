using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Types.TextSearch;

/// <summary>The formats of <c>regconfig</c> and <c>regdictionary</c>. They need no session, because index expressions use them.</summary>
internal sealed class TextSearchNameFormat<T>(string typeName) : OidFormat(typeName)
    where T : TextSearchObject
{
    public override SqlValue Parse(string text, EvaluationContext context) => text == "-" ? SqlValue.From(0L)
        : text.Length > 0 && !text.AsSpan().ContainsAnyExceptInRange('0', '9') ? base.Parse(text, context)
        : SqlValue.From((long)context.TextSearch.Get<T>(text, context).Oid);

    public override string Format(SqlValue value, EvaluationContext context) => value.Integer == 0 ? "-"
        : context.TextSearch.Find((uint)value.Integer) is T found ? context.TextSearch.NameOf(found, context) : base.Format(value, context);
}
