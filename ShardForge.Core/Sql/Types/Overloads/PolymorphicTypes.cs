namespace ShardForge.Sql.Types.Overloads;

/// <summary>Resolves the polymorphic pseudo-types in signatures, as in <c>array_append(anycompatiblearray, anycompatible)</c>.</summary>
internal static class PolymorphicTypes
{
    public static bool Is(SqlType type) => type == SqlTypes.AnyElement || type == SqlTypes.AnyArray || type == SqlTypes.AnyNonArray
        || type == SqlTypes.AnyEnum || type == SqlTypes.AnyRange || type == SqlTypes.AnyMultirange || IsCompatible(type);

    /// <summary>Returns whether a type is in the anycompatible family, whose arguments may differ and are cast to a common type.</summary>
    private static bool IsCompatible(SqlType type) => type == SqlTypes.AnyCompatible || type == SqlTypes.AnyCompatibleArray
        || type == SqlTypes.AnyCompatibleNonArray || type == SqlTypes.AnyCompatibleRange;

    public static bool IsArray(SqlType type) => type == SqlTypes.AnyArray || type == SqlTypes.AnyCompatibleArray;

    /// <summary>Returns whether a type is in the same family as a polymorphic type.</summary>
    public static bool AreRelated(SqlType polymorphic, SqlType type) => Is(type) && IsCompatible(type) == IsCompatible(polymorphic);

    /// <summary>Returns whether a parameter of this type keeps the others of its family from standing for a domain.</summary>
    public static bool NeedsBaseType(SqlType type) => IsRange(type) || IsExactRange(type) || type == SqlTypes.AnyEnum;

    private static bool IsRange(SqlType type) => type == SqlTypes.AnyRange || type == SqlTypes.AnyCompatibleRange;

    private static bool IsExactRange(SqlType type) => type == SqlTypes.AnyRange || type == SqlTypes.AnyMultirange;

    /// <summary>Returns whether a type is in the anyelement family, whose arguments must agree exactly.</summary>
    public static bool IsExact(SqlType type) => Is(type) && !IsCompatible(type);

    /// <summary>Returns whether an argument of one polymorphic type determines a polymorphic result type.</summary>
    public static bool Determines(SqlType argument, SqlType result) =>
        IsExactRange(result) ? IsExactRange(argument)
        : IsRange(result) ? argument == result : IsCompatible(argument) == IsCompatible(result);

    /// <summary>Returns the type of each argument of a variadic parameter. A type that is not an array is returned unchanged.</summary>
    public static SqlType ElementOf(SqlType type) =>
        type == SqlTypes.AnyArray ? SqlTypes.AnyElement : type == SqlTypes.AnyCompatibleArray ? SqlTypes.AnyCompatible : type.Element
            ?? type;

    /// <summary>Returns whether a pseudo-type parameter accepts an argument type, without regard to the other arguments.</summary>
    public static bool Accepts(SqlType declared, SqlType actual)
    {
        if (declared == SqlTypes.Any || (declared.IsRow && actual.IsRow && (declared.IsPseudo || actual.IsPseudo)))
            return true;
        if (!Is(declared))
            return false;
        if (actual == SqlTypes.Unknown)
            return true;
        if (IsArray(declared))
            return actual.IsArray;
        if (declared == SqlTypes.AnyMultirange)
            return actual.MemberRange is not null;
        if (IsRange(declared))
            return actual.RangeElement is not null;
        return declared == SqlTypes.AnyNonArray || declared == SqlTypes.AnyCompatibleNonArray ? !actual.IsArray
            : declared != SqlTypes.AnyEnum || actual.Category == TypeCategory.Enum;
    }

    /// <summary>Replaces polymorphic types with the actual types of a call.</summary>
    /// <returns>The parameter types, or null if the arguments are inconsistent, such as an integer array with a text element.</returns>
    public static IReadOnlyList<SqlType>? Resolve(IReadOnlyList<SqlType> declared, IReadOnlyList<SqlType> actual, SqlType declaredResult,
        out SqlType result)
    {
        result = declaredResult;
        SqlType? element = null;
        SqlType? compatible = null;
        SqlType? range = null, compatibleRange = null, array = null, compatibleArray = null;
        bool hasPolymorphic = false;
        for (int i = 0; i < declared.Count; i++)
        {
            if (!Is(declared[i]))
                continue;
            hasPolymorphic = true;
            if (actual[i] == SqlTypes.Unknown)
                continue;
            SqlType? ownRange = declared[i] == SqlTypes.AnyMultirange ? actual[i].MemberRange : IsRange(declared[i]) ? actual[i] : null;
            if (ownRange is not null && (IsCompatible(declared[i]) ? compatibleRange ??= ownRange : range ??= ownRange) != ownRange)
                return null;
            if (IsArray(declared[i]) && actual[i].ElementDomain is not null)
                (IsCompatible(declared[i]) ? ref compatibleArray : ref array) ??= actual[i];
            SqlType own = (IsArray(declared[i]) ? actual[i].Element : ownRange?.RangeElement) ?? actual[i];
            if (IsCompatible(declared[i]))
                compatible = compatible is null || (own.Parent is not null && own == compatible) ? own : CommonType.Find([compatible, own]);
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
        if ((element is { IsArray: true } && array is null && declared.Contains(SqlTypes.AnyArray))
            || (compatible is { IsArray: true } && compatibleArray?.Element != compatible
                && declared.Contains(SqlTypes.AnyCompatibleArray)))
            return null;
        if (declared.Contains(SqlTypes.AnyRange) && (range ??= element is null ? null : RangeOf(element)) is null)
            return null;
        if ((declared.Contains(SqlTypes.AnyMultirange) || declaredResult == SqlTypes.AnyMultirange) && SqlTypes.MultirangeOf(range) is null)
            return range is null || declared.Contains(SqlTypes.AnyMultirange) ? null : throw MissingFeatures.MultirangeOf(range, 0);
        if ((element is { IsArray: true } && declared.Contains(SqlTypes.AnyNonArray))
            || (compatible is { IsArray: true } && declared.Contains(SqlTypes.AnyCompatibleNonArray)))
            return null;

        // A range cannot be cast, so its subtype has to be the common type.
        if (declared.Contains(SqlTypes.AnyCompatibleRange) && (compatibleRange is null || compatibleRange.RangeElement != compatible))
            return null;

        // If all polymorphic arguments are untyped literals, they resolve to text.
        element ??= SqlTypes.Text;
        compatible ??= SqlTypes.Text;
        result = Replace(declaredResult);
        SqlType[] resolved = new SqlType[declared.Count];
        for (int i = 0; i < resolved.Length; i++)
            resolved[i] = Replace(declared[i]);
        return resolved;

        SqlType Replace(SqlType type)
        {
            if (!Is(type))
                return type;
            if (IsRange(type))
                return IsCompatible(type) ? compatibleRange ?? RangeOf(compatible)! : range ?? RangeOf(element)!;
            if (type == SqlTypes.AnyMultirange)
                return SqlTypes.MultirangeOf(range)!;
            if (IsArray(type))
                return IsCompatible(type) ? compatibleArray ?? compatible.Array : array ?? element.Array;
            return IsCompatible(type) ? compatible : element;
        }
    }

    private static SqlType? RangeOf(SqlType element) => SqlTypes.All.FirstOrDefault(type => type.RangeElement == element);
}
