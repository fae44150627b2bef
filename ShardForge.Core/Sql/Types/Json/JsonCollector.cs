using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Types.Json;

/// <summary>Builds an array or an object that may leave out NULLs and may refuse a repeated key.</summary>
internal sealed class JsonCollector(JsonBuildForm form, bool isAggregate)
{
    private readonly StringBuilder _text = new();
    private readonly HashSet<string>? _keys = form.HasUniqueKeys ? new(StringComparer.Ordinal) : null;

    /// <summary>Adds a member or an element. An array ignores the key.</summary>
    public void Add(SqlType keyType, SqlValue key, SqlType type, SqlValue value, EvaluationContext context)
    {
        int start = _text.Length;
        _text.Append(start > 0 ? ", " : "");
        if (form.IsObject)
            AddKey(keyType, key, context);
        else if (isAggregate && start > 0 && !value.IsNull && (type.IsRow || type.IsArray))
            _text.Append("\n ");
        JsonWriter.Write(_text, type, value, context);
        if (value.IsNull && form.SkipsNulls)
            _text.Length = start;
    }

    private void AddKey(SqlType type, SqlValue key, EvaluationContext context)
    {
        if (key.IsNull && !form.IsJsonb)
            throw new SqlException(SqlState.NullNotAllowed, "null value not allowed for object key");
        int start = _text.Length;
        JsonWriter.WriteKey(_text, type, key, context);
        if (_keys is not null && _text.ToString(start, _text.Length - start) is var quoted && !_keys.Add(quoted))
            throw new SqlException(SqlState.DuplicateJsonKey, $"duplicate JSON object key value: {quoted}");
        _text.Append(" : ");
    }

    public SqlValue ToValue()
    {
        string text = !form.IsObject ? $"[{_text}]" : isAggregate ? $"{{ {_text} }}" : $"{{{_text}}}";
        return form.IsJsonb ? SqlValue.From(JsonParser.Parse(text)) : SqlValue.From(text);
    }
}
