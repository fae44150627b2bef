using System.ComponentModel;
using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Net;
using System.Net.Sockets;
using ShardForge.Common;
using ShardForge.Storage;

namespace ShardForge;

/// <summary>
/// Lets <c>configuration.Get&lt;ShardForgeConfig&gt;()</c> and <c>services.Configure&lt;ShardForgeConfig&gt;(section)</c> read what is no
/// number and no text.
/// </summary>
/// <remarks>
/// The binder of Microsoft.Extensions.Configuration leaves out a value for whose type <see cref="TypeDescriptor"/> has no converter,
/// without a word: a node without its addresses is a database of its own. Types of the runtime get theirs here, for the whole process,
/// unless the application has given them one. They convert from text alone, so serializers that look for converters to text go on as
/// before.
/// </remarks>
internal static class SettingConverters
{
    private static readonly Lock s_gate = new();
    private static volatile bool s_isRegistered;

    /// <summary>
    /// Called for each new <see cref="ShardForgeConfig"/>: where the binder made it, the binder is loaded; where it is not, nobody pays for
    /// the converters.
    /// </summary>
    public static void RegisterForBinder()
    {
        if (s_isRegistered || !Array.Exists(
            AppDomain.CurrentDomain.GetAssemblies(),
            static assembly => assembly.FullName!.StartsWith("Microsoft.Extensions.Configuration.Binder,", StringComparison.Ordinal)))
            return;

        // TypeDescriptor never forgets a type, so a plug-in that registers cannot be unloaded. It does so only if it is binding.
        if (LoadContext.IsCollectible && !IsBinding(Environment.StackTrace))
            return;
        lock (s_gate)
        {
            if (s_isRegistered)
                return;
            // Before its base, whose converter it would be taken to have.
            Register(typeof(IPEndPoint), typeof(IPEndPointConverter));
            Register(typeof(EndPoint), typeof(EndPointConverter));
            Register(typeof(IReadOnlyList<EndPoint>), typeof(EndPointsConverter));
            Register(typeof(PartitionRule), typeof(PartitionRuleConverter));
            Register(typeof(IStorageEngineFactory), typeof(StorageEngineConverter));
            s_isRegistered = true;
        }
    }

    private static bool IsBinding(string stack) =>
        stack.Contains("ConfigurationBinder.", StringComparison.Ordinal) || stack.Contains("OptionsFactory`1", StringComparison.Ordinal);

    private static void Register([DynamicallyAccessedMembers(DynamicallyAccessedMemberTypes.All)] Type type,
        [DynamicallyAccessedMembers(DynamicallyAccessedMemberTypes.PublicConstructors)] Type converter)
    {
        if (TypeDescriptor.GetAttributes(type)[typeof(TypeConverterAttribute)] is not TypeConverterAttribute { ConverterTypeName.Length: > 0 })
            TypeDescriptor.AddAttributes(type, new TypeConverterAttribute(converter));
    }

    /// <summary>From text, and to nothing.</summary>
    private abstract class FromText : TypeConverter
    {
        public override bool CanConvertFrom(ITypeDescriptorContext? context, Type sourceType) => sourceType == typeof(string);

        public override bool CanConvertTo(ITypeDescriptorContext? context, Type? destinationType) => false;

        public override object? ConvertFrom(ITypeDescriptorContext? context, CultureInfo? culture, object value) => Parse((string)value);

        protected abstract object Parse(string text);
    }

    private sealed class EndPointConverter : FromText
    {
        // The binder swallows what a converter throws for an element of a collection (Members, Join), and goes on without the element.
        protected override object Parse(string text)
        {
            try
            {
                return AddressSetting.Parse(text);
            }
            catch (FormatException error)
            {
                return new UnreadableEndPoint(error.Message);
            }
        }
    }

    private sealed class IPEndPointConverter : FromText
    {
        protected override object Parse(string text) => AddressSetting.ParseIP(text);
    }

    private sealed class EndPointsConverter : FromText
    {
        protected override object Parse(string text) => AddressSetting.ParseList(text);
    }

    private sealed class PartitionRuleConverter : FromText
    {
        protected override object Parse(string text) => PartitionRule.Parse(text);
    }

    private sealed class StorageEngineConverter : FromText
    {
        protected override object Parse(string text) => ShardForgeConfig.ParseEngine(text);
    }
}

/// <summary>
/// An address in a configuration that was not understood: every use says so, first of all the validation of the settings.
/// </summary>
internal sealed class UnreadableEndPoint(string fault) : EndPoint
{
    public string Fault { get; } = fault;

    public override AddressFamily AddressFamily => throw new FormatException(Fault);

    public override SocketAddress Serialize() => throw new FormatException(Fault);

    public override string ToString() => Fault;
}
