using System.Buffers;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>Runs CREATE TYPE … AS ENUM, ADD VALUE and RENAME VALUE. None of them rewrites a row.</summary>
internal sealed class EnumDefinitions(DdlContext context)
{
    // A label added at either end gets a sort key that leaves a wide gap. A label added in between is placed a small step above its lower
    // neighbour. One gap therefore has room for thousands of labels added in ascending order ("before 'other'"), or 28 in descending order.
    private const long Gap = 1L << 40;
    private const long StepMax = 1L << 28;

    public void Create(UserType type, IReadOnlyList<string> labels)
    {
        if (labels.GroupBy(static label => label).FirstOrDefault(static same => same.Count() > 1) is { } twice)
            throw new SqlException(SqlState.UniqueViolation, $"enum label \"{twice.Key}\" is given more than once");
        EnumLabel[] made = [.. labels.Select((label, i) => new EnumLabel(context.Change.TakeId(), Check(label), i * Gap, i + 1))];
        context.Change.Put(type with { Labels = made });
    }

    public void Add(AddEnumLabel add)
    {
        UserType type = Get(add.Type);
        List<EnumLabel> labels = [.. type.Labels];
        if (labels.Exists(label => label.Name == add.Label))
        {
            context.Skip(Duplicate(add.Label), add.IfNotExists);
            return;
        }

        int place = add.Neighbour is null ? labels.Count : IndexOf(labels, add.Neighbour) + (add.IsBefore ? 0 : 1);
        (long order, float shown) = (labels.ElementAtOrDefault(place - 1), labels.ElementAtOrDefault(place)) switch
        {
            (null, null) => (0, 1),
            ({ } last, null) => (last.Order + Gap, last.SortOrder + 1),
            (null, { } first) => (first.Order - Gap, first.SortOrder - 1),
            ({ } lower, { } upper) =>
                (lower.Order + Math.Min((upper.Order - lower.Order) / 2, StepMax), (lower.SortOrder + upper.SortOrder) / 2),
        };
        if (labels.Exists(label => label.Order == order))
            throw new SqlException(SqlState.LimitExceeded, $"there is no room for another enum label next to \"{add.Neighbour}\"");
        bool isCrowded = labels.Exists(label => label.SortOrder == shown);
        labels.Insert(place, new EnumLabel(context.Change.TakeId(), Check(add.Label), order, shown));
        context.Change.Put(type with { Labels = [.. labels.Select((label, i) => isCrowded ? label with { SortOrder = i + 1 } : label)] });
    }

    public void Rename(RenameEnumLabel rename)
    {
        UserType type = Get(rename.Type);
        List<EnumLabel> labels = [.. type.Labels];
        int place = IndexOf(labels, rename.Label);
        if (labels.Exists(label => label.Name == rename.NewLabel))
            throw Duplicate(rename.NewLabel);
        labels[place] = labels[place] with { Name = Check(rename.NewLabel) };
        type = type with { Labels = labels };
        new DefinitionUpdate(context).RewriteValues(type, static (value, old, next) =>
        {
            ArrayBufferWriter<byte> stored = new();
            StoredValue.Write(stored, old, value);
            return StoredValue.Read(stored.WrittenSpan, next);
        });
        context.Change.Put(type);
    }

    private UserType Get(ObjectName name) =>
        context.Finder.GetOwn(ObjectKind.Type, name).Definition is UserType { Kind: UserTypeKind.Enum } type
        ? type
        : throw new SqlException(SqlState.WrongObjectType, $"{name} is not an enum");

    private static int IndexOf(List<EnumLabel> labels, string name) => labels.FindIndex(label => label.Name == name) is >= 0 and int index
        ? index
        : throw new SqlException(SqlState.InvalidParameterValue, $"\"{name}\" is not an existing enum label");

    private static string Check(string label) => Identifiers.Truncate(label) == label
        ? label
        : throw new SqlException(SqlState.InvalidName, $"invalid enum label \"{label}\"") { Detail = "Labels must be 63 bytes or less." };

    private static SqlException Duplicate(string label) => new(SqlState.DuplicateObject, $"enum label \"{label}\" already exists");
}
