using System.Globalization;
using System.IO.Hashing;
using System.Reflection;
using System.Text;

namespace ShardForge.Tests.Simulation;

/// <summary>A limit of the library, with the small values that some seeds give it.</summary>
/// <param name="Type">The type that declares it.</param>
/// <param name="Member">Its name in that type.</param>
/// <param name="Constant">Its usual value, or null if it is a property.</param>
/// <param name="Values">The small values.</param>
internal sealed record LimitKnob(Type Type, string Member, long? Constant, long[] Values)
{
    public string Name { get; } = $"{Type.Name}.{Member}";

    /// <summary>The type in whose files the limit needs no qualified name.</summary>
    public string Owner { get; } = (Type.DeclaringType ?? Type).Name;
}

/// <summary>Draws the limits of <c>Limits.txt</c> for a seed, in a library that <see cref="LimitPatch"/> has prepared.</summary>
internal static class LimitKnobs
{
    public const string Every = "all", None = "none";

    private static readonly HashSet<string> s_usable = new(StringComparer.Ordinal);

    /// <summary>The knobs whose limits still exist. <c>LimitTests</c> notices the others.</summary>
    public static IReadOnlyList<LimitKnob> All { get; } = [.. Read()];

    /// <summary>Says why some knobs cannot be set in this build. It is empty until <see cref="Load"/>.</summary>
    public static List<string> Problems { get; } = [];

    /// <summary>The limits that are small in the present run.</summary>
    public static string Drawn { get; private set; } = "";

    public static string ListOf(string folder, string assembly) => Path.Combine(folder, assembly + ".limits");

    public static void Load(string folder)
    {
        ILookup<string, string[]> uses = Probes.Assemblies.SelectMany(each => File.ReadLines(ListOf(folder, each)))
            .Select(static line => line.Split('\t')).ToLookup(static use => use[0], StringComparer.Ordinal);
        foreach (string name in All.Select(static each => each.Name))
        {
            if (uses[name].FirstOrDefault(static use => use.Length > 1) is [_, string place])
                Problems.Add($"The knob {name} stays off, because at {place} it is folded or stands beside an equal number.");
            else if (!uses.Contains(name))
                Problems.Add($"The knob {name} stays off, because no statement names it.");
            else
                s_usable.Add(name);
        }
    }

    /// <summary>Makes some limits and periods small. Each has its own dice, so that it keeps its value when others are left out.</summary>
    /// <param name="dice">The source of all choices.</param>
    /// <param name="names">The knobs to set, <see cref="Every"/>, <see cref="None"/>, or nothing if the seed is to choose.</param>
    /// <param name="required">The knobs that have a given value in any case, or null.</param>
    public static void Choose(Dice dice, string names, Dictionary<string, long>? required = null)
    {
        (ulong salt, int oneIn) = (dice.Next(), dice.Pick(0, 10, 4, 2, 1));
        Type[] tables = [.. Probes.Assemblies.Select(static each => Assembly.Load(each).GetType(HookAttribute.Table)!)];
        List<string> drawn = [];
        foreach (LimitKnob knob in All.Where(static each => s_usable.Contains(each.Name)))
        {
            Dice own = DiceOf(knob.Name);
            long value = own.Pick(knob.Values);
            bool isSmall = IsDrawn(knob.Name, own) || required?.ContainsKey(knob.Name) == true;
            value = required?.GetValueOrDefault(knob.Name, value) ?? value;
            foreach (Type table in tables)
                table.GetField(knob.Name)?.SetValue(null, isSmall ? value ^ (knob.Constant ?? 0) : 0);
            if (isSmall)
                drawn.Add($"{knob.Name}={value}");
        }

        foreach (string name in PeriodKnobs.Names)
        {
            Dice own = DiceOf(name);
            int milliseconds = PeriodKnobs.Draw(name, own);
            bool isShort = IsDrawn(name, own);
            PeriodKnobs.Set(name, isShort ? milliseconds : null);
            if (isShort)
                drawn.Add($"{name}={milliseconds}ms");
        }

        Drawn = string.Join(' ', drawn);

        Dice DiceOf(string name) => new(salt ^ XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(name)));

        bool IsDrawn(string name, Dice own) => names.Length == 0 ? own.OneIn(oneIn) : names == Every || names.Split(',').Contains(name);
    }

    private static IEnumerable<LimitKnob> Read()
    {
        const BindingFlags Any = BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.Static | BindingFlags.Instance;
        ILookup<string, Type> types = Probes.Assemblies.SelectMany(static each => Assembly.Load(each).GetTypes())
            .ToLookup(static type => type.Name, StringComparer.Ordinal);
        foreach (string[] line in Scope.ReadLines("Limits.txt").Select(static line => line.Split(" = "))
            .Where(static line => line.Length > 1))
        {
            string[] name = line[0].Split('.');
            long[] values = Array.ConvertAll(line[1].Split(", "), static value => long.Parse(value, CultureInfo.InvariantCulture));
            if (types[name[0]].SelectMany(type => type.GetMember(name[1], Any)).MaxBy(static each => each is FieldInfo) is { } member)
            {
                long? constant =
                    member is FieldInfo field ? Convert.ToInt64(field.GetRawConstantValue(), CultureInfo.InvariantCulture) : null;
                yield return new(member.DeclaringType!, name[1], constant, values);
            }
        }
    }
}
