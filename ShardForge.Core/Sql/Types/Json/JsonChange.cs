using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Json;

/// <summary>Sets, inserts or removes the item at a path of keys and indexes in a jsonb value.</summary>
internal static class JsonChange
{
    public enum Mode
    {
        /// <summary>Replaces the item, or adds it if it is missing.</summary>
        Set,
        Replace,
        Insert,
        InsertAfter,
        Remove,
    }

    /// <summary>Returns the changed value. <paramref name="position"/> is that of the first element in the whole path, for
    /// errors.</summary>
    public static JsonValue Apply(JsonValue value, ReadOnlySpan<SqlValue> path, JsonValue? changed, Mode mode, int position = 1)
    {
        if (value is not (JsonObject or JsonArray))
            throw new SqlException(SqlState.InvalidParameterValue, mode == Mode.Remove
                ? "cannot delete path in scalar"
                : "cannot set path in scalar");
        StackGuard.Check();
        if (path is [{ IsNull: true }, ..])
            throw new SqlException(SqlState.NullNotAllowed, $"path element at position {position} is null");
        return path.IsEmpty || (mode == Mode.Remove && value is JsonArray { Items.Count: 0 }) ? value : value is JsonObject members
            ? ChangeMember(members, path, changed, mode, position)
            : ChangeElement((JsonArray)value, path, changed, mode, position);
    }

    private static JsonValue Deeper(JsonValue value, ReadOnlySpan<SqlValue> path, JsonValue? changed, Mode mode, int position) =>
        value is JsonObject or JsonArray ? Apply(value, path, changed, mode, position) : value;

    private static JsonObject ChangeMember(JsonObject members, ReadOnlySpan<SqlValue> path, JsonValue? changed, Mode mode, int position)
    {
        string key = path[0].Text;
        bool exists = members.TryGet(key, out JsonValue? old);
        if (path.Length > 1)
            return exists ? new JsonObject(members.Members.Append(new(key, Deeper(old!, path[1..], changed, mode, position + 1))))
                : members;
        if (mode == Mode.Remove)
            return new JsonObject(members.Members.Where(member => member.Key != key));
        if (exists && mode is Mode.Insert or Mode.InsertAfter)
            throw new SqlException(SqlState.InvalidParameterValue,
                "cannot replace existing key")
            { Hint = "Try using the function jsonb_set to replace key value." };
        return exists || mode != Mode.Replace ? new JsonObject(members.Members.Append(new(key, changed!))) : members;
    }

    private static JsonArray ChangeElement(JsonArray array, ReadOnlySpan<SqlValue> path, JsonValue? changed, Mode mode, int position)
    {
        if (!JsonValue.TryParseIndex(path[0].Text, out int index))
            throw new SqlException(SqlState.InvalidText, $"path element at position {position} is not an integer: \"{path[0].Text}\"");
        List<JsonValue> items = [.. array.Items];
        int place = index < 0 ? items.Count + index : index;
        bool exists = place >= 0 && place < items.Count;
        if (path.Length > 1)
        {
            if (exists)
                items[place] = Deeper(items[place], path[1..], changed, mode, position + 1);
        }
        else if (mode == Mode.Remove)
        {
            if (exists)
                items.RemoveAt(place);
        }
        else if (exists && mode is Mode.Set or Mode.Replace)
        {
            items[place] = changed!;
        }
        else if (mode != Mode.Replace)
        {
            items.Insert(exists ? place + (mode == Mode.InsertAfter ? 1 : 0) : place < 0 ? 0 : items.Count, changed!);
        }

        return new JsonArray(items);
    }
}
