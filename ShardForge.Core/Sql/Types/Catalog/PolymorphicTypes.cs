namespace ShardForge.Sql.Types.Catalog;

/// <summary>Types in signatures that stand for whatever a call has: <c>array_append(anycompatiblearray, anycompatible)</c>.</summary>
internal static class PolymorphicTypes
{
    public static bool Is(SqlType type) => type == SqlTypes.AnyElement || type == SqlTypes.AnyArray || type == SqlTypes.AnyNonArray
        || type == SqlTypes.AnyEnum || type == SqlTypes.AnyRange || IsCompatible(type);

    /// <summary>Arguments of these kinds may differ, and meet in a common type.</summary>
    private static bool IsCompatible(SqlType type) => type == SqlTypes.AnyCompatible || type == SqlTypes.AnyCompatibleArray;

    /// <summary>All arguments of these kinds must agree in their type.</summary>
    public static bool IsExact(SqlType type) => Is(type) && !IsCompatible(type);

    /// <summary>Whether an argument of one polymorphic type tells what another one stands for.</summary>
    public static bool Determines(SqlType argument, SqlType result) =>
        result == SqlTypes.AnyRange || result == SqlTypes.AnyEnum ? argument == result : IsCompatible(argument) == IsCompatible(result);

    /// <summary>What each argument of a variadic parameter is. A type that is no array stays as it is.</summary>
    public static SqlType ElementOf(SqlType type) =>
        type == SqlTypes.AnyArray ? SqlTypes.AnyElement : type == SqlTypes.AnyCompatibleArray ? SqlTypes.AnyCompatible : type.Element
            ?? type;

    /// <summary>Whether a value of the type can stand there, looked at alone.</summary>
    public static bool Accepts(SqlType declared, SqlType actual)
    {
        if (declared == SqlTypes.Any || (declared.IsRow && actual.IsRow && (declared.IsPseudo || actual.IsPseudo)))
            return true;
        if (!Is(declared))
            return false;
        if (actual == SqlTypes.Unknown)
            return true;
        if (declared == SqlTypes.AnyArray || declared == SqlTypes.AnyCompatibleArray)
            return actual.IsArray;
        if (declared == SqlTypes.AnyRange)
            return actual.RangeElement is not null;
        return declared == SqlTypes.AnyNonArray ? !actual.IsArray : declared != SqlTypes.AnyEnum || actual.Category == TypeCategory.Enum;
    }

    /// <summary>Puts real types in the place of those that stand for any.</summary>
    /// <returns>Null: the arguments contradict each other, as an array of numbers with a text for an element.</returns>
    public static IReadOnlyList<SqlType>? Resolve(IReadOnlyList<SqlType> declared, IReadOnlyList<SqlType> actual, SqlType declaredResult,
        out SqlType result)
    {
        result = declaredResult;
        SqlType? element = null;
        SqlType? compatible = null;
        bool hasPolymorphic = false;
        for (int i = 0; i < declared.Count; i++)
        {
            if (!Is(declared[i]))
                continue;
            hasPolymorphic = true;
            if (actual[i] == SqlTypes.Unknown)
                continue;
            bool isArray = declared[i] == SqlTypes.AnyArray || declared[i] == SqlTypes.AnyCompatibleArray;
            SqlType own = (isArray ? actual[i].Element : declared[i] == SqlTypes.AnyRange ? actual[i].RangeElement : null) ?? actual[i];
            if (IsCompatible(declared[i]))
                compatible = compatible is null ? own : CommonType.Find([compatible, own]);
            else if (element is not null && element != own)
                return null;
            else
                element = own;
            if (IsCompatible(declared[i]) && compatible is null)
                return null;
        }

        if (!hasPolymorphic)
            return declared;
        if (declared.Contains(SqlTypes.AnyEnum) && element?.Category != TypeCategory.Enum)
            return null;
        if ((element is { IsArray: true } && declared.Contains(SqlTypes.AnyArray))
            || (compatible is { IsArray: true } && declared.Contains(SqlTypes.AnyCompatibleArray)))
            return null;
        if (declared.Contains(SqlTypes.AnyRange) && (element is null || RangeOf(element) is null))
            return null;

        // Literals alone are text, as everywhere.
        element ??= SqlTypes.Text;
        compatible ??= SqlTypes.Text;
        result = Replace(declaredResult, element, compatible);
        SqlType[] resolved = new SqlType[declared.Count];
        for (int i = 0; i < resolved.Length; i++)
            resolved[i] = Replace(declared[i], element, compatible);
        return resolved;
    }

    private static SqlType? RangeOf(SqlType element) => SqlTypes.All.FirstOrDefault(type => type.RangeElement == element);

    private static SqlType Replace(SqlType declared, SqlType element, SqlType compatible)
    {
        if (!Is(declared))
            return declared;
        if (declared == SqlTypes.AnyRange)
            return RangeOf(element)!;
        if (declared == SqlTypes.AnyArray)
            return element.Array;
        if (declared == SqlTypes.AnyCompatibleArray)
            return compatible.Array;
        return declared == SqlTypes.AnyCompatible ? compatible : element;
    }
}
