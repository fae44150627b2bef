using System.Collections;
using System.Reflection;
using System.Runtime.CompilerServices;

namespace ShardForge.Tests.Simulation;

/// <summary>Looks through the objects of a node for entries in the collections of <c>EmptyAtRest.txt</c>.</summary>
/// <remarks>An entry that is never removed harms no run of seconds, but ends a process that runs for months.</remarks>
internal sealed class HeldMemory
{
    private const BindingFlags Own = BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.Instance | BindingFlags.DeclaredOnly;

    private static readonly HashSet<string> s_watched = [.. Scope.ReadLines("EmptyAtRest.txt").SelectMany(static line => line.Split(' '))];

    // These have the simulated disks, which outlive the node, and the catalogs and plans, which are large and lead nowhere else.
    private static readonly string[] s_skipped = ["Testing", "Sql.Catalog", "Sql.Syntax", "Sql.Binder", "Sql.Planner", "Sql.Executor"];
    private static readonly Dictionary<Type, (FieldInfo Field, string? Watched)[]> s_fields = [];

    // A hash code that an object got here would not be one of the seed, so the objects are told apart by their addresses.
    private readonly List<object> _seen = [];
    private readonly HashSet<nint> _addresses = [];
    private int _collections;

    /// <summary>Describes a collection that should be empty and is not, or returns null.</summary>
    public static string? Find(object node)
    {
        using Outside outside = new();
        HeldMemory walk = new();
        List<string> found = [];
        for (Stack<object> open = new([node]); open.TryPop(out object? next);)
        {
            foreach ((object? part, string? watched) in PartsOf(next))
            {
                if (watched is not null && part is IEnumerable entries && entries.Cast<object>().Any())
                    found.Add(watched);
                if (part?.GetType() is { } type && (type.IsArray ? MayLeadOn(type.GetElementType()!) : FieldsOf(type).Length > 0)
                    && (type.IsValueType || walk.IsNew(part)))
                {
                    open.Push(part);
                }
            }
        }

        return found.Count == 0 ? null : $"an entry in {found.Min(StringComparer.Ordinal)}";
    }

    private static IEnumerable<(object? Part, string? Watched)> PartsOf(object whole) => whole is Array array
        ? array.Cast<object?>().Select(static item => (item, (string?)null))
        : FieldsOf(whole.GetType()).Select(each => (each.Field.GetValue(whole), each.Watched));

    private static bool MayLeadOn(Type type) => !type.IsPointer && !type.IsFunctionPointer && type != typeof(string)
        && (!type.IsValueType || (!type.IsPrimitive && FieldsOf(Nullable.GetUnderlyingType(type) ?? type).Length > 0));

    private static bool IsOpened(Type type) => Probes.Assemblies.Contains(type.Assembly.GetName().Name)
        ? !type.Name.StartsWith("InMemory", StringComparison.Ordinal)
            && !Array.Exists(s_skipped, each => type.Namespace?.StartsWith($"ShardForge.{each}", StringComparison.Ordinal) == true)
        : type.Namespace?.StartsWith("System.Collections", StringComparison.Ordinal) == true || type.IsAssignableTo(typeof(ITuple));

    private static (FieldInfo Field, string? Watched)[] FieldsOf(Type type)
    {
        if (s_fields.TryGetValue(type, out (FieldInfo, string?)[]? known))
            return known;
        return s_fields[type] = !IsOpened(type) ? [] :
        [
            .. from field in type.GetFields(Own)
               where MayLeadOn(field.FieldType)
               let name = $"{type.DeclaringType?.Name ?? type.Name}.{field.Name.Split('>')[0].TrimStart('<')}"
               select (field, s_watched.Contains(name) ? name : null),
            .. type.BaseType is { } basis ? FieldsOf(basis) : [],
        ];
    }

    private static nint AddressOf(object of) => Unsafe.As<object, nint>(ref of);

    private bool IsNew(object candidate)
    {
        if (_collections != GC.CollectionCount(0))
        {
            _collections = GC.CollectionCount(0);
            _addresses.Clear();
            foreach (object moved in _seen)
                _addresses.Add(AddressOf(moved));
        }

        bool isNew = _addresses.Add(AddressOf(candidate));
        if (isNew)
            _seen.Add(candidate);
        return isNew;
    }
}
