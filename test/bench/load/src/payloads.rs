//! Generates record values: JSON-like text with random ids, identical in every run. lz4 compresses it to about 60%.

const VARIANTS: usize = 4093;
const SEED: u64 = 0x9E37_79B9_7F4A_7C15;
const WORDS: &str = "page_view checkout search login eu-west us-east mobile desktop accepted rejected pending \
                     customer warehouse invoice session refund";

pub struct Payloads(Vec<Vec<u8>>);

impl Payloads {
    pub fn new(size: usize) -> Payloads {
        let words: Vec<&str> = WORDS.split(' ').collect();
        let mut state = SEED;
        let generate = |_| {
            let mut text = String::from("{");
            while text.len() < size {
                let word = words[(xorshift(&mut state) % 16) as usize];
                text += &format!("\"{word}\":\"{:x}\",", xorshift(&mut state) >> 20);
            }
            text.as_bytes()[..size].to_vec()
        };
        Payloads((0..VARIANTS).map(generate).collect())
    }

    /// Overwrites the start of each value with the prefix of a schema registry's serializers.
    pub fn set_schema_id(&mut self, id: i32) {
        for value in &mut self.0 {
            value[0] = 0;
            value[1..5].copy_from_slice(&id.to_be_bytes());
        }
    }

    /// The value of a record. The choice is scattered, so that a batch rarely holds the same value twice.
    pub fn get(&self, index: usize) -> &[u8] {
        &self.0[((index as u64).wrapping_mul(SEED) >> 32) as usize % VARIANTS]
    }
}

fn xorshift(state: &mut u64) -> u64 {
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    *state
}
