import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintWriter;
import java.math.BigDecimal;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Random;
import org.apache.avro.AvroRuntimeException;
import org.apache.avro.Conversions;
import org.apache.avro.LogicalTypes;
import org.apache.avro.NameValidator;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;
import org.apache.avro.generic.GenericData;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.Encoder;
import org.apache.avro.io.EncoderFactory;

/**
 * Reads lines of two schemas, each followed by its reference, with tabs between them. For each line it prints each
 * schema's text and expanded text, or "invalid". If both are valid, it adds whether each reads the other, and a
 * random value of the first in hex and as JSON.
 */
public class AvroVerdicts {
    private static final Random RANDOM = new Random(1);

    public static void main(String[] arguments) throws IOException {
        var in = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        var out = new PrintWriter(System.out, false, UTF_8);
        for (String line; (line = in.readLine()) != null; ) {
            String[] texts = line.split("\t");
            var columns = new ArrayList<String>();
            Schema first = parse(texts[0], texts[1], columns);
            Schema second = parse(texts[2], texts[3], columns);
            if (first != null && second != null) {
                columns.add(reads(first, second));
                columns.add(reads(second, first));
                Object value = value(first, 0);
                columns.add(HexFormat.of().formatHex(encode(first, value, false)));
                columns.add(new String(encode(first, value, true), UTF_8));
            }
            out.println(String.join("\t", columns));
        }
        out.flush();
    }

    // No other method prints references as names.
    @SuppressWarnings("deprecation")
    private static Schema parse(String text, String reference, List<String> columns) {
        try {
            var parser = new Schema.Parser(NameValidator.STRICT_VALIDATOR);
            var references = List.of(parser.parse(reference));
            Schema schema = parser.parse(text);
            columns.addAll(List.of(schema.toString(references, false), schema.toString()));
            return schema;
        } catch (AvroRuntimeException e) {
            columns.add("invalid");
            return null;
        }
    }

    private static String reads(Schema reader, Schema writer) {
        return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType().name();
    }

    private static byte[] encode(Schema schema, Object value, boolean isJson) throws IOException {
        var bytes = new ByteArrayOutputStream();
        var factory = EncoderFactory.get();
        Encoder encoder = isJson ? factory.jsonEncoder(schema, bytes) : factory.binaryEncoder(bytes, null);
        new GenericDatumWriter<>(schema).write(value, encoder);
        encoder.flush();
        return bytes.toByteArray();
    }

    private static Object value(Schema schema, int depth) {
        long number = RANDOM.nextLong() >> RANDOM.nextInt(64);
        if (schema.getLogicalType() instanceof LogicalTypes.Decimal type) {
            var conversion = new Conversions.DecimalConversion();
            var decimal = BigDecimal.valueOf(number, type.getScale());
            return schema.getType() == Schema.Type.FIXED
                ? conversion.toFixed(decimal, schema, type) : conversion.toBytes(decimal, schema, type);
        }
        boolean isEmpty = RANDOM.nextInt(4) == 0;
        return switch (schema.getType()) {
            case NULL -> null;
            case BOOLEAN -> RANDOM.nextBoolean();
            case INT -> (int) number;
            case LONG -> number;
            case FLOAT -> isEmpty ? Float.NaN : number / 1e6f;
            case DOUBLE -> isEmpty ? Double.NEGATIVE_INFINITY : number / 1e9;
            case STRING -> pick(List.of("", "A", "NaN", "1970-01-01", "\t\"\u20ac"));
            case BYTES -> ByteBuffer.wrap(bytes(RANDOM.nextInt(5)));
            case FIXED -> new GenericData.Fixed(schema, bytes(schema.getFixedSize()));
            case ENUM -> new GenericData.EnumSymbol(schema, pick(schema.getEnumSymbols()));
            case ARRAY -> isEmpty ? List.of() : Collections.nCopies(2, value(schema.getElementType(), depth + 1));
            case MAP -> isEmpty ? Map.of()
                : Collections.singletonMap(pick(List.of("k", "map", "int")), value(schema.getValueType(), depth + 1));
            // A recursive union has null first.
            case UNION -> value(depth > 5 ? schema.getTypes().get(0) : pick(schema.getTypes()), depth + 1);
            case RECORD -> {
                var record = new GenericData.Record(schema);
                schema.getFields().forEach(field -> record.put(field.pos(), value(field.schema(), depth + 1)));
                yield record;
            }
        };
    }

    private static <T> T pick(List<T> choices) {
        return choices.get(RANDOM.nextInt(choices.size()));
    }

    private static byte[] bytes(int count) {
        var bytes = new byte[count];
        RANDOM.nextBytes(bytes);
        return bytes;
    }
}
